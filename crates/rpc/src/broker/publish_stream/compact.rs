//! Has a request that may wait hold little more memory than its content needs.
//!
//! As it is decoded, its payload keeps the whole buffer that it came in, with any unknown fields. A text that was given twice keeps
//! the room of the longer one.

use bytes::{Bytes, BytesMut};

use crate::proto::v1;

/// Small payloads share an allocation of this size. A stream's are let go in their order.
const BLOCK_BYTES: usize = 4 * 1024;
/// Room that is not worth giving back.
const TEXT_BYTES_MIN: usize = 64;

/// Of one stream.
#[derive(Default)]
pub(super) struct Compactor {
    block: BytesMut,
}

impl Compactor {
    pub(super) fn compact(&mut self, request: &mut v1::PublishRequest) {
        let v1::PublishRequest {
            channel,
            data,
            content_type,
            r#type,
            id,
            headers,
            idempotency_key,
            producer,
            sequence: _,
        } = request;
        *data = self.copy(data);
        let texts = [channel, content_type, r#type, id, idempotency_key, producer];
        let headers = headers
            .iter_mut()
            .flat_map(|it| [&mut it.name, &mut it.value]);
        for text in texts.into_iter().chain(headers) {
            text.shrink_to(TEXT_BYTES_MIN);
        }
    }

    fn copy(&mut self, data: &[u8]) -> Bytes {
        if data.len() > BLOCK_BYTES / 4 {
            return Bytes::copy_from_slice(data);
        }
        if data.len() > self.block.capacity() {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.block.extend_from_slice(data);
        self.block.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn a_padded_request_keeps_nothing_of_its_padding() {
        let request = |bytes: usize| v1::PublishRequest {
            channel: "c".repeat(bytes),
            data: vec![7; bytes].into(),
            id: "i".repeat(bytes),
            ..v1::PublishRequest::default()
        };
        let mut compactor = Compactor::default();
        for bytes in [1, 1_024, 1_024, 1_025, 1_024, 1_024, 5_000] {
            // Of a field that is given twice, the last counts.
            let parts = [100_000, bytes].map(|bytes| request(bytes).encode_to_vec());
            let buffer = Bytes::from(parts.concat());
            let mut decoded = v1::PublishRequest::decode(buffer.clone()).expect("a request");
            assert!(!buffer.is_unique() && decoded.id.capacity() >= 100_000);
            compactor.compact(&mut decoded);
            assert_eq!(decoded, request(bytes));
            assert!(buffer.is_unique());
            for text in [decoded.channel, decoded.id] {
                assert!(text.capacity() <= bytes.max(TEXT_BYTES_MIN));
            }
        }
    }
}
