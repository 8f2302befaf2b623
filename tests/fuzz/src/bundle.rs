//! The command that accepts a bundle. Apply relies on its decoder to have checked every message.

use cluster_proto::{Message, codec::decode_value, command::AcceptBundle};

pub(crate) fn check(input: &[u8]) -> bool {
    let Ok(AcceptBundle { pushes, .. }) = decode_value(input) else { return false };
    for (_, encoded) in pushes.iter() {
        let alone: Message = decode_value(encoded.as_bytes()).expect("an accepted message is valid");
        assert_eq!(
            (encoded.app(), encoded.topic(), encoded.fields().size()),
            (alone.app, &*alone.topic, alone.size())
        );
        assert_eq!(encoded.decode(), alone);
    }
    true
}
