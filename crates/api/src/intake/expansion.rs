//! Estimates how much a push grows after it is decoded. Its notification is escaped as JSON, and every translation
//! inherits from that notification.

use cluster_proto::limits::PAYLOAD_LEN_MAX;
use prost_reflect::FieldDescriptor;

use super::MIB;

/// A batch is expanded and proposed in parts. A part ends with the push that brings it to this many bytes.
pub(crate) const EXPANDED_PART_LEN: usize = MIB;
/// The most that a call holds of expanded pushes.
pub(super) const EXPANSION_MAX: usize = EXPANDED_PART_LEN + PAYLOAD_LEN_MAX;
/// A control character becomes `\u0000`.
const ESCAPE_GROWTH_MAX: usize = 5;

/// A field that makes its message grow.
#[derive(Clone, Copy)]
pub(super) enum Expands {
    Notification,
    Translation,
}

impl Expands {
    pub(super) fn of(field: &FieldDescriptor) -> Option<Self> {
        match field.full_name() {
            "carillon.v1.PushRequest.notification" | "carillon.v1.Text.notification" => {
                Some(Self::Notification)
            }
            "carillon.v1.PushRequest.texts" => Some(Self::Translation),
            _ => None,
        }
    }
}

/// The growth of one message.
#[derive(Default)]
pub(super) struct Expansion {
    notification_len: usize,
    escapes: usize,
    translations: usize,
}

impl Expansion {
    pub(super) fn add(&mut self, field: Expands, encoded: &[u8]) {
        match field {
            Expands::Notification => {
                let growth = |byte: &u8| match byte {
                    ..0x20 => ESCAPE_GROWTH_MAX,
                    b'"' | b'\\' => 1,
                    _ => 0,
                };
                self.notification_len += encoded.len();
                self.escapes += encoded.iter().map(growth).sum::<usize>();
            }
            Expands::Translation => self.translations += 1,
        }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.escapes + self.translations * (self.notification_len + self.escapes)
    }
}
