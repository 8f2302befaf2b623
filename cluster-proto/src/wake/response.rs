//! The result of one attempt.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Unwakeable;

/// The longest that the failure of one wake delays other wakes, unless the service has asked for more.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(10);

/// A service's response, or the reason why there was none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Response {
    /// The next step for the wake.
    pub verdict: Verdict,
    /// A description that is safe to show and to log.
    pub text: String,
    /// The service certainly has not got the wake, and the cause may be this node's network or configuration.
    pub is_local: bool,
}

impl Response {
    /// Marks a failure that another node may not have.
    #[must_use]
    pub fn local(self) -> Self {
        Self { is_local: true, ..self }
    }
}

/// The next step after an attempt. Each duration is the minimum time to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The service accepted the wake.
    Accepted,
    /// Not accepted, and another attempt would not help.
    Failed(Unwakeable),
    /// Certainly not accepted. Only this address waits.
    RetryAddress(Duration),
    /// Certainly not accepted. This address waits, and the whole destination once several have failed.
    RetryService(Duration),
    /// The service may have accepted the wake. Only this wake waits that long.
    Unknown(Duration),
    /// Like [`Self::RetryService`], but only this wake waits that long.
    RetryWake(Duration),
}

impl Verdict {
    /// Returns the name used in the API and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Failed(reason) => reason.name(),
            Self::RetryAddress(_) | Self::RetryService(_) | Self::RetryWake(_) => "retry",
            Self::Unknown(_) => "unknown",
        }
    }

    /// Returns how long the address's other wakes wait, and those of a destination that pauses.
    pub fn shared_wait(self) -> Option<Duration> {
        match self {
            Self::Accepted | Self::Failed(_) => None,
            Self::RetryAddress(wait) | Self::RetryService(wait) => Some(wait),
            Self::Unknown(wait) | Self::RetryWake(wait) => Some(wait.min(SHARED_WAIT_MAX)),
        }
    }

    /// Returns whether the attempt failed because of the address, so that another address may succeed.
    pub fn blames_address(self) -> bool {
        matches!(
            self,
            Self::Failed(
                Unwakeable::AddressGone | Unwakeable::AddressRejected | Unwakeable::AddressForbidden
            )
        )
    }

    /// Returns a response with this verdict.
    pub fn because(self, text: impl Into<String>) -> Response {
        Response { verdict: self, text: text.into(), is_local: false }
    }
}
