//! What a push is, beside its message and its audience.

use crate::PushId;

/// What every queue on a push's way goes by: which it is, how long it lasts, and whether it overtakes. `Clock` is
/// [`LeaderMs`](crate::LeaderMs) up to the link, and [`EdgeMs`](crate::EdgeMs) behind it.
///
/// It is in memory only. Frames, commands and rows have fields of their own, so that a change here changes no format.
// An edge queues one for each terminal. Packed, it leaves room for the flags beside it, where padding would be; its
// fields cannot be borrowed then, so they are read by methods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(Rust, packed(4))]
pub struct PushHead<Clock> {
    id: PushId,
    expires_at_ms: Clock,
    urgent: bool,
}

impl<Clock: Copy> PushHead<Clock> {
    /// Of an ordinary push.
    #[inline]
    pub fn new(id: PushId, expires_at_ms: Clock) -> Self {
        Self { id, expires_at_ms, urgent: false }
    }

    /// The same push, urgent or not.
    #[inline]
    pub fn with_urgency(self, urgent: bool) -> Self {
        Self { urgent, ..self }
    }

    /// The same push with another expiry, which may be by another clock.
    #[inline]
    pub fn with_expiry<Other>(self, expires_at_ms: Other) -> PushHead<Other> {
        PushHead { id: self.id, expires_at_ms, urgent: self.urgent }
    }

    /// Which push.
    #[inline]
    pub fn id(&self) -> PushId {
        self.id
    }

    /// From then on it is not handed out any more (I3).
    #[inline]
    pub fn expires_at_ms(&self) -> Clock {
        self.expires_at_ms
    }

    /// Whether it overtakes ordinary pushes that are not begun.
    #[inline]
    pub fn is_urgent(&self) -> bool {
        self.urgent
    }
}
