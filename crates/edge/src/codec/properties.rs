//! Lists the properties that each packet type may have, and the types of their values (MQTT 5, table 2-4).

/// The data type of a property's value.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    /// 0 or 1.
    Flag,
    U16,
    /// A 0 is a protocol error.
    U16NotZero,
    U32,
    U32NotZero,
    /// A Variable Byte Integer other than 0.
    VarIntNotZero,
    Text,
    Binary,
    /// A UTF-8 String Pair. The property may occur more than once.
    Pair,
}

pub(super) type Allowed = [(u8, Shape)];

pub(super) const USER_PROPERTY: (u8, Shape) = (0x26, Shape::Pair);
pub(super) const SESSION_EXPIRY: u8 = 0x11;
pub(super) const REASON_STRING: u8 = 0x1F;
pub(super) const AUTHENTICATION_METHOD: u8 = 0x15;
pub(super) const AUTHENTICATION_DATA: u8 = 0x16;
pub(super) const SUBSCRIPTION_ID: u8 = 0x0B;

pub(super) const CONNECT: [(u8, Shape); 9] = [
    (SESSION_EXPIRY, Shape::U32),
    (0x21, Shape::U16NotZero),
    (0x27, Shape::U32NotZero),
    (0x22, Shape::U16),
    (0x19, Shape::Flag),
    (0x17, Shape::Flag),
    USER_PROPERTY,
    (AUTHENTICATION_METHOD, Shape::Text),
    (AUTHENTICATION_DATA, Shape::Binary),
];
pub(super) const WILL: [(u8, Shape); 7] = [
    (0x18, Shape::U32),
    (0x01, Shape::Flag),
    (0x02, Shape::U32),
    (0x03, Shape::Text),
    (0x08, Shape::Text),
    (0x09, Shape::Binary),
    USER_PROPERTY,
];
/// The session refuses a Topic Alias above its maximum, and any Subscription Identifier from a terminal.
pub(super) const PUBLISH: [(u8, Shape); 8] = [
    (0x01, Shape::Flag),
    (0x02, Shape::U32),
    (0x23, Shape::U16),
    (0x08, Shape::Text),
    (0x09, Shape::Binary),
    USER_PROPERTY,
    (SUBSCRIPTION_ID, Shape::VarIntNotZero),
    (0x03, Shape::Text),
];
pub(super) const ACK: [(u8, Shape); 2] = [(REASON_STRING, Shape::Text), USER_PROPERTY];
pub(super) const SUBSCRIBE: [(u8, Shape); 2] = [(SUBSCRIPTION_ID, Shape::VarIntNotZero), USER_PROPERTY];
pub(super) const UNSUBSCRIBE: [(u8, Shape); 1] = [USER_PROPERTY];
/// Only servers may send Server Reference, and only clients Session Expiry Interval ([MQTT-3.14.2-2]).
pub(super) const DISCONNECT: [(u8, Shape); 3] =
    [(SESSION_EXPIRY, Shape::U32), (REASON_STRING, Shape::Text), USER_PROPERTY];
pub(super) const AUTH: [(u8, Shape); 4] = [
    (AUTHENTICATION_METHOD, Shape::Text),
    (AUTHENTICATION_DATA, Shape::Binary),
    (REASON_STRING, Shape::Text),
    USER_PROPERTY,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Number(u32),
    Text(&'a str),
    Binary(&'a [u8]),
    Pair(&'a str, &'a str),
}

/// Returns whether a property may occur more than once: User Property, and Subscription Identifier in PUBLISH.
pub(super) fn may_repeat(id: u8, shape: Shape, allowed: &Allowed) -> bool {
    matches!(shape, Shape::Pair) || (id == SUBSCRIPTION_ID && allowed.len() == PUBLISH.len())
}
