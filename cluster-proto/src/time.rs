//! Points in time, each with the clock that it was read from.
//!
//! The leader's clock and an edge's do not begin at the same time, and may not run alike. Nothing here turns one into
//! the other: that takes an estimate, which the edge's `LeaderClock` keeps. A span is the same on both, and a plain
//! number of milliseconds.

use std::ops::{Add, AddAssign};

use serde::{Deserialize, Serialize};

/// Milliseconds since the epoch, by the leader's clock: what the log and the link tell times in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeaderMs(pub u64);

/// Milliseconds by the clock of one edge, which never goes back. They mean nothing elsewhere, so they cannot be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EdgeMs(pub u64);

impl EdgeMs {
    /// Always reached.
    pub const PAST: Self = Self(0);
    /// Never reached.
    pub const NEVER: Self = Self(u64::MAX);

    /// `None` for [`Self::NEVER`].
    #[inline]
    pub fn if_ever(self) -> Option<Self> {
        (self != Self::NEVER).then_some(self)
    }
}

macro_rules! spans {
    ($clock:ty) => {
        impl $clock {
            /// As `+`, for a span of any length.
            #[inline]
            pub fn saturating_add(self, span_ms: u64) -> Self {
                Self(self.0.saturating_add(span_ms))
            }

            /// The span from `earlier` to this; 0 if that is later.
            #[inline]
            pub fn ms_since(self, earlier: Self) -> u64 {
                self.0.saturating_sub(earlier.0)
            }
        }

        impl Add<u64> for $clock {
            type Output = Self;

            #[inline]
            fn add(self, span_ms: u64) -> Self {
                Self(self.0 + span_ms)
            }
        }

        impl AddAssign<u64> for $clock {
            #[inline]
            fn add_assign(&mut self, span_ms: u64) {
                self.0 += span_ms;
            }
        }
    };
}

spans!(LeaderMs);
spans!(EdgeMs);
