//! The held snapshots, read in pieces: where they are cut changes nothing.

use bytes::Bytes;
use halley_shard::codec;

use super::unhex;

fn held_snapshots() -> [Bytes; 4] {
    let held = [
        include_str!("snapshot-v1-empty.hex"),
        include_str!("snapshot-v1.hex"),
        include_str!("snapshot-v2.hex"),
        include_str!("snapshot-v3.hex"),
    ];
    held.map(unhex)
}

/// What a snapshot of `length` is read as, of which these `bytes` come in pieces of `size`.
fn read_in_pieces(length: usize, bytes: &[u8], size: usize) -> Result<Vec<u8>, codec::DecodeError> {
    let pieces = bytes.chunks(size).map(Bytes::copy_from_slice);
    let pieces = pieces.flat_map(|piece| [Bytes::new(), piece]);
    let shard = codec::read_snapshot(length as u64, pieces)?;
    Ok(codec::encode_snapshot(&shard).collect::<Vec<_>>().concat())
}

#[test]
fn a_snapshot_is_read_wherever_it_is_cut_and_not_without_its_end() {
    for held in held_snapshots() {
        for size in 1..=held.len() {
            assert_eq!(read_in_pieces(held.len(), &held, size).unwrap(), held);
            let early = read_in_pieces(held.len(), &held[..size - 1], 7);
            assert!(
                matches!(early, Err(codec::DecodeError::Ended { .. })),
                "{size}"
            );
        }
    }
}

#[test]
fn a_changed_snapshot_says_the_same_wherever_it_is_cut() {
    for held in held_snapshots() {
        let (length, body) = (held.len(), held.len() - 8);
        for (at, bit) in (1..length).flat_map(|at| [(at, 0x01), (at, 0x80)]) {
            let mut bytes = held.to_vec();
            bytes[at] ^= bit;
            let damaged = read_in_pieces(length, &bytes, 5);
            assert!(
                matches!(damaged, Err(codec::DecodeError::Checksum { .. })),
                "{at}"
            );
            let fitting = xxhash_rust::xxh3::xxh3_64(&bytes[..body]);
            bytes[body..].copy_from_slice(&fitting.to_le_bytes());
            let whole = read_in_pieces(length, &bytes, length);
            assert_eq!(read_in_pieces(length, &bytes, 1), whole, "{at}");
        }
    }
}
