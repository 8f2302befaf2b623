//! What the logs of members count for. Raft relies on it that nobody forgets what it stored and whom it voted for; a disk that
//! was emptied, or set back to an older copy, has.
//!
//! ```text
//!  empty ──── a founder, or the leader of a group it is new in ─────────────► full ── a copy, or too short ─► doubted
//!    │                                                                        ▲  ▲                             │   │
//!    │ it is a voter already                                   it votes again │  └─ it has all that any has ───┘   │
//!    ▼                                                                        │                                    │
//!  lost ── the others take its vote away, and send it everything ──► returning                                     │
//!    ▲                                                                                                             │
//!    └───────────────────────────────────── a leader has a majority without it ────────────────────────────────────┘
//! ```
//!
//! - `own` is this member's: without one that counts it takes no entries and gives no vote.
//! - `acknowledged` notices members that lack what they told this leader they had; `witness` remembers that beyond it.
//! - `inquiry` is what a member asks the others when it is in doubt, or hears no leader.
//! - `returns` is the leader's part: it brings them back, step by step. Each step is looked up in what the member says and what
//!   the membership is, so any leader goes on where the last one stopped.

mod acknowledged;
mod heard;
mod inquiry;
mod own;
mod returns;
mod witness;

pub(crate) use self::{
    acknowledged::Acknowledged,
    heard::Heard,
    inquiry::{Inquiry, look},
    own::{Looked, OwnPart, doubted},
    returns::{Returns, tell},
    witness::Witness,
};
