//! Tests that a bundle returns the messages that were put into it, and accepts no other bytes.

use proptest::{collection::vec, option, prelude::*, sample::Index};

use super::*;
use crate::{
    AppId, MessageProperties, PushKind, Qos, TerminalNo,
    codec::{decode_value, encode_value},
};

const TEXT: &str = ".{0,4}";

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..8).prop_map(Bytes::from)
}

prop_compose! {
    fn properties()(
        payload_is_utf8 in any::<Option<bool>>(),
        content_type in option::of(TEXT),
        response_topic in option::of(TEXT),
        correlation_data in option::of(bytes()),
        user_properties in vec((TEXT, TEXT), 0..3),
    ) -> MessageProperties {
        MessageProperties { payload_is_utf8, content_type, response_topic, correlation_data, user_properties }
    }
}

prop_compose! {
    fn message()(
        app in prop_oneof![0..200u32, 0..20_000u32, any::<u32>()].prop_map(AppId),
        kind in prop_oneof![Just(PushKind::Identity), Just(PushKind::Topic)],
        topic in TEXT,
        qos in (0..3u8).prop_filter_map("a QoS", Qos::from_u8),
        payload in bytes(),
        properties in prop_oneof![Just(MessageProperties::default()), properties()],
        (retain, tells_expiry) in any::<(bool, bool)>(),
        publisher in option::of(any::<u32>().prop_map(TerminalNo)),
    ) -> Message {
        Message { app, kind, topic, qos, payload, properties, retain, tells_expiry, publisher }
    }
}

/// Decodes a bundle whose messages are these bytes.
fn received(messages: &[Vec<u8>]) -> Option<Bundle<()>> {
    decode_value(&encode_value(&messages).unwrap()).ok()
}

proptest! {
    #[test]
    fn selected_messages_arrive_unchanged_with_their_heads(messages in vec(message(), 0..=BUNDLE_LEN_MAX), step in 1..9usize) {
        let mut open = OpenBundle::default();
        messages.iter().for_each(|message| open.push((), message));
        let sent = open.close().select((0..messages.len()).step_by(step).map(|index| (index, index)));
        let bundle: Bundle<usize> = decode_value(&encode_value(&sent).unwrap()).unwrap();
        prop_assert_eq!(bundle.len(), messages.len().div_ceil(step));
        for (index, encoded) in bundle.iter() {
            let message = &messages[*index];
            prop_assert_eq!(&encoded.decode(), message);
            prop_assert_eq!(encoded.fields().size(), message.size());
            prop_assert_eq!((encoded.app(), encoded.topic()), (message.app, message.topic.as_str()));
        }
    }

    #[test]
    fn a_bundle_accepts_damaged_bytes_exactly_if_they_are_a_message(message in message(), byte in prop_oneof![0..4u8, any::<u8>()], nth in any::<Index>()) {
        let whole = encode_value(&message).unwrap();
        let mut damaged = vec![whole[..nth.index(whole.len())].to_vec(), [&whole[..], &[byte]].concat()];
        damaged.extend((0..whole.len()).map(|at| [&whole[..at], &[byte], &whole[at + 1..]].concat()));
        for bytes in damaged {
            let alone = decode_value::<Message>(&bytes).ok();
            prop_assert_eq!(received(&[bytes]).map(|bundle| bundle.iter().next().unwrap().1.decode()), alone);
        }
    }

    #[test]
    fn a_bundle_of_too_many_messages_is_refused(message in message()) {
        let all = vec![encode_value(&message).unwrap(); BUNDLE_LEN_MAX + 1];
        prop_assert!(received(&all).is_none() && received(&all[1..]).is_some());
    }
}
