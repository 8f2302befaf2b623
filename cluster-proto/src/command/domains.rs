//! The command families for terminals, audiences, bridges and imports. All need [`Level::V0_3`](crate::Level::V0_3); on a
//! cluster at level 7 they are logged in their [legacy](super::legacy) form, where they have one.

use serde::{Deserialize, Serialize};

use crate::{
    AppId, Audience, Message, PushId, TerminalId, TerminalNo, TerminalSet,
    attributes::{AttributeChange, NewTerminal, ValueChange},
    audience::OptOut,
    bridge::{Bridge, BridgeReport, Protocol},
    last_connection::LastConnection,
    link::Subscription,
    profile::{ProfileChange, Registration},
};

/// A change to registered terminals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TerminalChange {
    /// Changes attributes, then adds and removes single tag values. Returns `Applied::Changed`.
    UpdateTagValues {
        /// The app of the terminals.
        app: AppId,
        /// The terminals to change.
        terminals: TerminalSet,
        /// Applied first.
        change: AttributeChange,
        /// Applied second.
        values: ValueChange,
    },
    /// Registers a terminal if it is not registered yet. Returns `Applied::Registered`.
    RegisterNew(AppId, NewTerminal),
    /// Removes a terminal's alias when its user logs out. Returns `Applied::LastPush`: later pushes are for the next user.
    ClearAlias {
        /// The app of the terminal.
        app: AppId,
        /// The terminal.
        no: TerminalNo,
        /// If set, the command is refused when the terminal has another alias.
        only: Option<String>,
    },
    /// Settles the pushes of a user who logged out: as sent if the terminal may have received them, otherwise as dropped.
    /// Returns `Applied::Changed` with the number that were pending.
    LogOut {
        /// The terminal.
        no: TerminalNo,
        /// Each push, and whether it is in flight to the terminal.
        pushes: Vec<(PushId, bool)>,
    },
    /// Merges reports into the last-connection records of terminals. Skips terminals that are not registered.
    RecordConnections(Vec<(TerminalNo, LastConnection)>),
    /// Like [`super::CommandBody::RegisterTerminals`], with profiles or merged tags.
    Register(AppId, Vec<Registration>),
    /// Like [`Self::UpdateTagValues`], and then changes profiles.
    UpdateProfiles {
        /// The app of the terminals.
        app: AppId,
        /// The terminals to change.
        terminals: TerminalSet,
        /// Applied first.
        attributes: Box<(AttributeChange, ValueChange)>,
        /// Applied second.
        profile: ProfileChange,
    },
    /// Records, in order, what terminals report about themselves. Skips those that are not registered in the app.
    RecordProfiles(AppId, Vec<(TerminalNo, ProfileChange)>),
    /// Changes an app's default time zone and quiet hours.
    SetProfileDefaults(AppId, ProfileChange),
    /// Signs a user in or out.
    SignIn(crate::sign_in::SignInChange),
}

/// A change to an app's saved audiences or its opt-out list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum AudienceChange {
    /// Saves an audience under a name, or removes the saved audience.
    Save {
        /// The app that owns the audience.
        app: AppId,
        /// The name that follows `saved:` in expressions.
        name: String,
        /// `None` removes it. Must not contain `topic`, `online`, `offline` or other saved audiences.
        audience: Option<Audience>,
    },
    /// Changes the opt-out list. Returns `Applied::Changed`.
    SetOptOuts {
        /// The app that owns the list.
        app: AppId,
        /// The terminals and aliases to add or remove.
        names: Vec<OptOut>,
        /// `true` adds them to the list, `false` removes them.
        is_out: bool,
    },
    /// Like [`Self::SetOptOuts`], for the list of one category.
    SetCategoryOptOuts {
        /// The app that owns the list.
        app: AppId,
        /// The category, in lower case.
        category: String,
        /// The terminals and aliases to add or remove.
        names: Vec<OptOut>,
        /// `true` adds them to the list, `false` removes them.
        is_out: bool,
    },
    /// Numbers the users of terminals from before level 8, and forgets former users whom no stored push concerns.
    IndexUsers {
        /// Limits the work done in one log entry.
        limit: u32,
    },
}

/// A change to the bridges to other brokers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum BridgeChange {
    /// Adds a bridge, and the session that queues its outgoing messages.
    Add(Box<Bridge>, Protocol),
    /// Removes the bridge with this name, and ends its session.
    Remove(String),
    /// Records the report of the edge that runs a bridge.
    Record(BridgeReport),
    /// Replaces the connection settings of the bridge with this name. Its session stays.
    SetRemote(String, Box<crate::bridge::Remote>),
}

/// A step of an import from another broker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ImportChange {
    /// Adds what another broker has stored, without replacing existing data. Returns `Applied::Changed`, whose `full` is
    /// the number of retained messages that exceeded a limit.
    Add {
        /// The app to import into.
        app: AppId,
        /// Each terminal is registered, and gets its session unless it has one. An existing session that no connection has
        /// used yet gains the subscriptions.
        terminals: Vec<(TerminalId, Option<ImportedSession>)>,
        /// Messages with `retain` set, each with its time to live in milliseconds.
        retained: Vec<(Message, Option<u64>)>,
    },
    /// The first CONNECT that resumes one of these imported sessions gets Session Present 0, so that it subscribes again.
    Resubscribe(AppId, Vec<TerminalId>),
}

/// A session that was imported, not opened by a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedSession {
    /// Seconds until the session expires unless its terminal connects; not 0.
    pub expiry_s: u32,
    /// At most as many as a session may have.
    pub subscriptions: Vec<Subscription>,
}
