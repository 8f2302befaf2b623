//! The owners of terminals, which restrict who may log in with a client id. Everything here needs
//! [`crate::Level::V0_3`].
//!
//! A password proves a user, but not a client id. Without owners, any user of an app could connect with the id of
//! another device and receive its messages.

use serde::{Deserialize, Serialize};

use crate::{
    AppId,
    attributes::{Attributes, NewTerminal},
};

/// The maximum number of owners in one command.
pub const OWNERS_PER_CHANGE_MAX: usize = 1_000;
/// How long the owner of an id is kept after a login, if the id is not registered and has no session.
pub const UNUSED_OWNER_KEPT_MS: u64 = 3_600_000;

/// The realm of all `passwd` steps.
pub const PASSWD_REALM: &str = "passwd";

/// Who may log in as a terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    /// Only logins that prove the terminal's id.
    Proven,
    /// One user, and logins that prove the terminal's id.
    User {
        /// The realm in which the name is valid, as in [`Claimant::User`]. If `None`, the first login with this name
        /// sets it.
        realm: Option<String>,
        /// The user's name.
        name: String,
    },
    /// Anyone who may log in to the app.
    Shared,
}

/// The identity that a login has proven.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claimant {
    /// The login proves the terminal's id.
    Proven,
    /// The login proves a user, and the device chose the id.
    User {
        /// Identifies the group of steps that have the same users.
        realm: String,
        /// The user's name.
        name: String,
        /// The step's setting for sharing ids.
        sharing: IdSharing,
    },
}

/// The holder of a password, token or certificate. Proof of a terminal's id does not identify the holder: a person's
/// token may name the device that they use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The device, regardless of its user.
    Device,
    /// The person with this verified name.
    Person(String),
    /// The holder is unknown.
    Unknown,
}

/// Which terminals of other owners the users of a login step may log in as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdSharing {
    /// No terminals of other owners.
    #[default]
    None,
    /// The terminals of the step's other users.
    Step,
    /// All terminals of the app.
    App,
}

/// The stored record of a terminal's owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRow {
    /// The terminal's owner.
    pub owner: Owner,
    /// From this log time on, the row is removed once its id is not registered and has no session.
    pub unused_at_ms: Option<u64>,
}

/// How a login affects the registration of its terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Registration {
    /// The registration is unchanged.
    Keep,
    /// Registers the terminal if it is not registered.
    IfNew,
    /// Registers the terminal if it is not registered; otherwise replaces its alias and the values of the step's tags.
    Relabel,
}

/// A login that a step has allowed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The terminal's app.
    pub app: AppId,
    /// The terminal's id, and the attributes taken from its claims.
    pub terminal: NewTerminal,
    /// The keys of all tags that the step sets, including those without a value in this login.
    pub tag_keys: Vec<String>,
    /// Whether those attributes are stored.
    pub registration: Registration,
    /// The identity that the login has proven.
    pub claimant: Claimant,
    /// The holder of the login.
    pub subject: Subject,
    /// Whether the client showed a JWT, which was issued for one sign-in rather than for the life of a device.
    pub is_token: bool,
}

impl Login {
    /// Returns whether this login gets nothing of another user on a terminal that has `alias`.
    pub fn suits_user(&self, alias: Option<&str>) -> bool {
        self.is_of_user(alias)
            || match self.terminal.alias {
                // Relabelling signs the current user out.
                Some(_) => self.registration == Registration::Relabel,
                None => self.subject == Subject::Device,
            }
    }

    /// Returns whether this login stays valid after a sign-out, on a terminal that now has `alias`.
    pub fn outlasts_sign_out(&self, is_dated: bool, alias: Option<&str>) -> bool {
        let is_for_one_sign_in = self.is_token && (is_dated || self.terminal.alias.is_none());
        if is_for_one_sign_in { self.is_of_user(alias) } else { self.suits_user(alias) }
    }

    fn is_of_user(&self, alias: Option<&str>) -> bool {
        match (self.terminal.alias.as_deref(), &self.subject) {
            (Some(named), _) => named == alias.unwrap_or_default(),
            (None, Subject::Person(name)) => alias == Some(name.as_str()),
            (None, Subject::Device | Subject::Unknown) => false,
        }
    }

    /// Returns the attributes that a registered terminal has after this login.
    pub fn attributes_after(&self, before: &Attributes) -> Attributes {
        if self.registration != Registration::Relabel {
            return before.clone();
        }
        let kept = before.tags.iter().filter(|(key, _)| !self.tag_keys.contains(key));
        let mut tags: Vec<_> = kept.chain(self.terminal.tags.iter().flatten()).cloned().collect();
        tags.sort();
        let alias = self.terminal.alias.clone().or_else(|| before.alias.clone());
        Attributes { tags, alias: alias.filter(|alias| !alias.is_empty()) }
    }
}

impl Claimant {
    /// Returns the owner that a terminal has after this login, or `None` if the login is refused.
    pub fn take(&self, owner: Option<&Owner>) -> Option<Owner> {
        match (self, owner) {
            (_, Some(Owner::Shared)) => Some(Owner::Shared),
            (Self::Proven, _) => Some(Owner::Proven),
            (Self::User { realm, name, .. }, None) => {
                Some(Owner::User { realm: Some(realm.clone()), name: name.clone() })
            }
            (Self::User { sharing: IdSharing::App, .. }, Some(owner)) => Some(owner.clone()),
            (Self::User { .. }, Some(Owner::Proven)) => None,
            (Self::User { realm, name, sharing }, Some(Owner::User { realm: its_realm, name: its_name })) => {
                let is_same_realm =
                    its_realm.as_ref().map_or(name == its_name, |its_realm| its_realm == realm);
                (is_same_realm && (name == its_name || *sharing == IdSharing::Step))
                    .then(|| Owner::User { realm: Some(realm.clone()), name: its_name.clone() })
            }
        }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Proven => f.write_str("logins that prove its id"),
            Self::User { realm: Some(realm), name } => write!(f, "user {name:?} of {realm}"),
            Self::User { realm: None, name } => write!(f, "user {name:?}"),
            Self::Shared => f.write_str("everybody"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(realm: &str, name: &str, sharing: IdSharing) -> Claimant {
        Claimant::User { realm: realm.to_owned(), name: name.to_owned(), sharing }
    }

    #[test]
    fn a_terminal_admits_its_first_user_and_whom_a_step_shares_it_with() {
        let ann = user("passwd", "ann", IdSharing::None).take(None);
        let owners = [ann, Some(Owner::Proven), Some(Owner::Shared)];
        let admits =
            |claimant: Claimant| owners.each_ref().map(|owner| claimant.take(owner.as_ref()).is_some());
        assert_eq!(admits(user("passwd", "ann", IdSharing::None)), [true, false, true]);
        assert_eq!(admits(user("passwd", "eve", IdSharing::None)), [false, false, true]);
        assert_eq!(admits(user("hook", "ann", IdSharing::None)), [false, false, true]);
        assert_eq!(admits(user("passwd", "eve", IdSharing::Step)), [true, false, true]);
        assert_eq!(admits(user("hook", "eve", IdSharing::Step)), [false, false, true]);
        assert_eq!(admits(user("hook", "eve", IdSharing::App)), [true; 3]);
    }

    #[test]
    fn an_owner_without_a_realm_gets_that_of_the_first_login_with_its_name() {
        let ann = Owner::User { realm: None, name: "ann".to_owned() };
        assert_eq!(user("passwd", "eve", IdSharing::Step).take(Some(&ann)), None);
        let of_hook = user("hook", "ann", IdSharing::None);
        assert_eq!(of_hook.take(Some(&ann)), of_hook.take(None));
    }

    #[test]
    fn a_proven_id_displaces_a_user_and_leaves_a_shared_terminal_shared() {
        let eve = user("passwd", "eve", IdSharing::None).take(None);
        assert_eq!(Claimant::Proven.take(eve.as_ref()), Some(Owner::Proven));
        assert_eq!(Claimant::Proven.take(Some(&Owner::Shared)), Some(Owner::Shared));
    }
}
