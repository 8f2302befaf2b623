//! The call with which the leader has another control node send wakes. Needs [`crate::Level::V0_4`].

use serde::{Deserialize, Serialize};

use super::{AddressRow, Overrides, Response, WakeOptions};
use crate::{AppId, Message, PushId, TerminalNo};

/// Assigns claimed wakes of one app to a node, and asks for the results so far. The leader makes one such call at a time
/// for each app and node, and never repeats one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WakeRequest {
    /// The leader's term.
    pub term: u64,
    /// The app.
    pub app: AppId,
    /// When the call was made, in log time.
    pub at_ms: u64,
    /// The same, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// Whether the leader awaits results of earlier calls. If not, the node abandons what remains of those.
    pub continues: bool,
    /// The wakes, by push. May be empty.
    pub pushes: Vec<(WakeContent, Vec<AssignedWake>)>,
}

/// What the wakes of one push share. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WakeContent {
    /// The id of the whole push.
    pub id: PushId,
    /// The id of the wave.
    pub wave: PushId,
    /// When the push was accepted.
    pub time_ms: u64,
    /// When the push expires.
    pub expires_at_ms: u64,
    /// Whether the push is urgent.
    pub urgent: bool,
    /// The push's collapse key.
    pub collapse_key: Option<String>,
    /// The parts of the message that a wake uses.
    pub message: Message,
    /// The push's wake options.
    pub options: WakeOptions,
    /// The push's overrides.
    pub overrides: Overrides,
    /// The push's category.
    pub category: Option<String>,
}

/// One attempt to make.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AssignedWake {
    /// Names the attempt in a [`WakeReply`].
    pub number: u64,
    /// The version of the account to use. The node reads the account from its own tables.
    pub account: u64,
    /// The terminal.
    pub no: TerminalNo,
    /// Where to send.
    pub address: AddressRow,
}

/// The response to a [`WakeRequest`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WakeReply {
    /// The attempts that have ended since the last reply, by number.
    pub results: Vec<(u64, Response)>,
}
