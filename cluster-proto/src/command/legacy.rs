//! The commands of level 7 that level 8 replaces, and the conversions between both forms.
//!
//! The rest of the code builds and applies only the current forms. [`CommandBody::to_level_7`] converts a command just before
//! it is proposed on a cluster that is still at level 7. [`CommandBody::into_current`] converts a logged command just before
//! apply. These types are released and never change.

use serde::{Deserialize, Serialize};

use super::{
    AcceptOption, AcceptPush, AttributeChange, AudienceChange, BridgeChange, CommandBody, ImportChange,
    ImportedSession, NewTerminal, TerminalChange, ValueChange,
};
use crate::{
    AppId, Audience, Level, Message, PushId, TerminalId, TerminalNo, TerminalSet,
    audience::OptOut,
    bridge::{Bridge, Protocol},
    campaign::PushLabels,
};

/// The level 7 form of three [`AcceptOption`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// [`AcceptOption::NowOrNever`].
    pub is_now_or_never: bool,
    /// [`AcceptOption::IgnoreOptOut`].
    pub ignores_opt_out: bool,
    /// [`AcceptOption::LateAudience`].
    pub is_late: bool,
}

/// The level 7 form of [`TerminalChange`], [`AudienceChange`], [`BridgeChange`] and [`ImportChange`], which describe the
/// variants and their fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the current forms are documented")]
pub enum FleetChange {
    UpdateTagValues {
        app: AppId,
        terminals: TerminalSet,
        change: AttributeChange,
        values: ValueChange,
    },
    SaveAudience {
        app: AppId,
        name: String,
        audience: Option<Audience>,
    },
    SetOptOuts {
        app: AppId,
        names: Vec<OptOut>,
        is_out: bool,
    },
    RegisterNew(AppId, NewTerminal),
    ClearAlias {
        app: AppId,
        no: TerminalNo,
        only: Option<String>,
    },
    LogOut {
        no: TerminalNo,
        pushes: Vec<(PushId, bool)>,
    },
    AddBridge(Box<Bridge>),
    RemoveBridge(String),
    Import {
        app: AppId,
        terminals: Vec<(TerminalId, Option<ImportedSession>)>,
        retained: Vec<(Message, Option<u64>)>,
    },
}

impl CommandBody {
    /// Converts a legacy command to its current form, and returns any other command unchanged.
    pub fn into_current(self) -> Self {
        match self {
            Self::AcceptPushNow(push) => Self::AcceptPushWith(push, vec![AcceptOption::NowOrNever]),
            Self::AcceptPushOn(push, terms) => Self::AcceptPushWith(push, options(terms, None)),
            Self::AcceptLabelled(push, terms, labels) => {
                Self::AcceptPushWith(*push, options(terms, Some(labels)))
            }
            Self::Fleet(change) => change.into_current(),
            other => other,
        }
    }

    /// Returns the command that has the same effect at level 7. A command that has no such form is returned unchanged, so
    /// [`Self::since`] of the result is the level that the cluster needs.
    pub fn to_level_7(&self) -> Self {
        let fleet = match self.clone() {
            Self::Audited { act, body } => return Self::Audited { act, body: Box::new(body.to_level_7()) },
            Self::AcceptPushWith(push, options) => return push_of_level_7(push, options),
            Self::Terminal(TerminalChange::UpdateTagValues { app, terminals, change, values }) => {
                FleetChange::UpdateTagValues { app, terminals, change, values }
            }
            Self::Terminal(TerminalChange::RegisterNew(app, terminal)) => {
                FleetChange::RegisterNew(app, terminal)
            }
            Self::Terminal(TerminalChange::ClearAlias { app, no, only }) => {
                FleetChange::ClearAlias { app, no, only }
            }
            Self::Terminal(TerminalChange::LogOut { no, pushes }) => FleetChange::LogOut { no, pushes },
            Self::Audience(AudienceChange::Save { app, name, audience })
                if audience.as_ref().is_none_or(|audience| audience.since() <= Level::V0_2) =>
            {
                FleetChange::SaveAudience { app, name, audience }
            }
            Self::Audience(AudienceChange::SetOptOuts { app, names, is_out }) => {
                FleetChange::SetOptOuts { app, names, is_out }
            }
            Self::Bridge(BridgeChange::Add(bridge, Protocol::V5)) => FleetChange::AddBridge(bridge),
            Self::Bridge(BridgeChange::Remove(name)) => FleetChange::RemoveBridge(name),
            Self::Import(ImportChange::Add { app, terminals, retained }) if !self.has_large_message() => {
                FleetChange::Import { app, terminals, retained }
            }
            other => return other,
        };
        Self::Fleet(fleet)
    }
}

impl FleetChange {
    fn into_current(self) -> CommandBody {
        match self {
            Self::UpdateTagValues { app, terminals, change, values } => {
                CommandBody::Terminal(TerminalChange::UpdateTagValues { app, terminals, change, values })
            }
            Self::RegisterNew(app, terminal) => {
                CommandBody::Terminal(TerminalChange::RegisterNew(app, terminal))
            }
            Self::ClearAlias { app, no, only } => {
                CommandBody::Terminal(TerminalChange::ClearAlias { app, no, only })
            }
            Self::LogOut { no, pushes } => CommandBody::Terminal(TerminalChange::LogOut { no, pushes }),
            Self::SaveAudience { app, name, audience } => {
                CommandBody::Audience(AudienceChange::Save { app, name, audience })
            }
            Self::SetOptOuts { app, names, is_out } => {
                CommandBody::Audience(AudienceChange::SetOptOuts { app, names, is_out })
            }
            Self::AddBridge(bridge) => CommandBody::Bridge(BridgeChange::Add(bridge, Protocol::V5)),
            Self::RemoveBridge(name) => CommandBody::Bridge(BridgeChange::Remove(name)),
            Self::Import { app, terminals, retained } => {
                CommandBody::Import(ImportChange::Add { app, terminals, retained })
            }
        }
    }
}

fn options(terms: Terms, labels: Option<PushLabels>) -> Vec<AcceptOption> {
    let options = [
        terms.is_now_or_never.then_some(AcceptOption::NowOrNever),
        terms.ignores_opt_out.then_some(AcceptOption::IgnoreOptOut),
        terms.is_late.then_some(AcceptOption::LateAudience),
        labels.map(AcceptOption::Labels),
    ];
    options.into_iter().flatten().collect()
}

fn push_of_level_7(push: AcceptPush, all: Vec<AcceptOption>) -> CommandBody {
    let terms = Terms {
        is_now_or_never: all.contains(&AcceptOption::NowOrNever),
        ignores_opt_out: all.contains(&AcceptOption::IgnoreOptOut),
        is_late: all.contains(&AcceptOption::LateAudience),
    };
    let labels = AcceptOption::labels(&all).cloned();
    // An option or audience that was added after level 7 does not survive the conversion.
    if options(terms, labels.clone()).len() != all.len() || push.since() > Level::V0_2 {
        return CommandBody::AcceptPushWith(push, all);
    }
    match labels {
        Some(labels) => CommandBody::AcceptLabelled(Box::new(push), terms, labels),
        None => CommandBody::AcceptPushOn(push, terms),
    }
}
