//! The bytes of a snapshot's file, held by their length and checksum: a change of any of them must be meant.

use std::{path::Path, sync::Arc};

use halley_env::{Disk, MemoryDisk};
use halley_store::{GroupId, Snapshots};

#[test]
fn a_file_of_several_chunks_is_as_disk_format_1_has_it() {
    let disk: Arc<dyn Disk> = MemoryDisk::new();
    let snapshots = Snapshots::open(Arc::clone(&disk), "/snapshots".into()).expect("opens");
    let begun = snapshots.create(GroupId(3), 7, "head".into());
    let mut writer = begun.expect("begins");
    let content: Vec<u8> = (0..251).cycle().take(2_500_000).collect();
    for piece in content.chunks(70_001) {
        writer.write(piece).expect("writes");
    }
    writer.finish().expect("finishes");

    let path = Path::new("/snapshots/3-00000000000000000007.snapshot");
    let file = disk.open_existing(path).expect("is there");
    let mut bytes = vec![0; 2_500_070];
    assert_eq!(file.length().expect("a length"), bytes.len() as u64);
    file.read_at(&mut bytes, 0).expect("reads");
    // Not a CRC, which takes no notice of a part that is followed by its own.
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    assert_eq!(bytes.iter().fold(0, step), 3_187_548_618_282_481_124);
}
