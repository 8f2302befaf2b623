//! The input of a login step ([`Attempt`]), its result ([`Verdict`]), and the result of all steps together
//! ([`Decision`]).

use std::net::SocketAddr;

use bytes::Bytes;
use cluster_proto::{
    AppId, TerminalId,
    command::NewTerminal,
    link::ListenerKind,
    owner::{Claimant, Login, Registration, Subject},
};
use fabric_core::mqtt::LoggedIn;
use rustls::pki_types::CertificateDer;

/// What a terminal shows.
#[derive(Clone)]
pub struct Attempt {
    /// Where it came in.
    pub listener: ListenerKind,
    /// From where.
    pub peer: SocketAddr,
    /// As sent, or as the edge gave it.
    pub client_id: String,
    /// The edge gave it.
    pub is_id_assigned: bool,
    /// As sent.
    pub user: Option<String>,
    /// Or the data of enhanced authentication.
    pub password: Option<Bytes>,
    /// Its own first. The handshake has verified them.
    pub certificates: Vec<CertificateDer<'static>>,
}

impl std::fmt::Debug for Attempt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Attempt")
            .field("peer", &self.peer)
            .field("client_id", &self.client_id)
            .finish_non_exhaustive()
    }
}

/// What a step says, or all together. The texts are for operators, and hold no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict<T = Box<Identity>> {
    /// It may come.
    Allow(T),
    /// It is nobody that this step knows: the next is asked.
    Pass(String),
    /// The password is not the right one. As after all that follow, no later step of the app is asked.
    Wrong(String),
    /// What it shows is genuine, and does not let it in.
    Deny(String),
    /// What it shows is genuine, and has expired.
    Expired(String),
    /// The step cannot tell.
    Failed(String),
    /// The step has too much to do.
    Busy(String),
}

/// What the steps say together.
#[derive(Debug)]
pub struct Decision {
    /// The first yes; else the weightiest no.
    pub verdict: Verdict,
    /// The steps that ended the login for their app, in their order.
    pub refusals: Vec<StepRefusal>,
    /// After a yes, who the device may be in the apps whose steps come before it, and were too slow or unable to answer.
    /// The device must not move to a later app just because that admits it too.
    pub undecided: Vec<(AppId, TerminalId)>,
}

/// Why one step refused a login. A step that does not know the device refuses nothing.
#[derive(Debug)]
pub struct StepRefusal {
    /// The only app that may learn of this refusal. Absent: no verified claim names one.
    pub app: Option<AppId>,
    /// The terminal that verified claims name.
    pub terminal: Option<TerminalId>,
    /// The step judged the password or token, as opposed to being unable to.
    pub is_judged: bool,
    /// The step's name and its reason.
    pub why: String,
}

/// Who a terminal is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its app.
    pub app: AppId,
    /// Its id, and the attributes that its claims give it.
    pub terminal: NewTerminal,
    /// Unless it is registered, it is to be.
    pub register: bool,
    /// If every login sets the attributes: the keys of the tags that it sets.
    pub relabels: Option<Vec<String>>,
    /// What the login proves, to be compared with the terminal's owner.
    pub claimant: Claimant,
    /// Whom the login belongs to.
    pub subject: Subject,
    /// Whether the client showed a JWT.
    pub is_token: bool,
    /// Seconds since the epoch, if what it showed has a date.
    pub issued_at: Option<u64>,
    /// When its connection has to end, seconds since the epoch.
    pub expires_at: Option<u64>,
    /// What its connection keeps of the login.
    pub login: LoggedIn,
}

impl Identity {
    /// What the leader checks and records.
    pub fn to_login(&self) -> Login {
        let registration = match (self.register, &self.relabels) {
            (false, _) => Registration::Keep,
            (true, None) => Registration::IfNew,
            (true, Some(_)) => Registration::Relabel,
        };
        Login {
            app: self.app,
            terminal: self.terminal.clone(),
            tag_keys: self.relabels.clone().unwrap_or_default(),
            registration,
            claimant: self.claimant.clone(),
            subject: self.subject.clone(),
            is_token: self.is_token,
        }
    }
}

impl<T> Verdict<T> {
    /// As in metrics and answers.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Allow(_) => "allow",
            Self::Pass(_) => "pass",
            Self::Wrong(_) | Self::Deny(_) | Self::Expired(_) => "deny",
            Self::Failed(_) => "failed",
            Self::Busy(_) => "busy",
        }
    }

    /// Why it is no yes.
    pub fn why(&self) -> &str {
        match self {
            Self::Allow(_) => "",
            Self::Pass(why)
            | Self::Wrong(why)
            | Self::Deny(why)
            | Self::Expired(why)
            | Self::Failed(why)
            | Self::Busy(why) => why,
        }
    }

    pub(crate) fn and_then<U>(self, next: impl FnOnce(T) -> Verdict<U>) -> Verdict<U> {
        match self {
            Self::Allow(yes) => next(yes),
            Self::Pass(why) => Verdict::Pass(why),
            Self::Wrong(why) => Verdict::Wrong(why),
            Self::Deny(why) => Verdict::Deny(why),
            Self::Expired(why) => Verdict::Expired(why),
            Self::Failed(why) => Verdict::Failed(why),
            Self::Busy(why) => Verdict::Busy(why),
        }
    }
}
