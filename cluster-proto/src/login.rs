//! Login steps, users and ACL rules: how terminals authenticate without a credential of this cluster, and which topics
//! they may use.

use serde::{Deserialize, Serialize};

use crate::{
    AppId, Level, TerminalId,
    attributes::{Attributes, NewTerminal},
    listener::ListenerKind,
    owner::{IdSharing, Login, Owner},
};

/// The maximum number of login steps in a cluster.
pub const STEPS_MAX: usize = 256;
/// The maximum number of ACL rules of an app, or of one user.
pub const RULES_MAX: usize = 256;
/// The maximum size of [`Logins`] in bytes. Every edge receives all of it.
pub const LOGINS_LEN_MAX: usize = 2 * 1024 * 1024;
/// The maximum number of users in one command.
pub const USERS_PER_CHANGE_MAX: usize = 1_000;
/// The maximum length of a user name, in bytes.
pub const USER_NAME_LEN_MAX: usize = 256;
/// How many commands that changed or removed users are remembered, so that an edge can catch up on them.
pub const VOIDED_KEPT: u64 = 4_096;

/// The maximum number of claims that one step may require.
pub const REQUIRED_CLAIMS_MAX: usize = 16;
/// The maximum total length of the strings in one step's [`StepOptions`], in bytes.
pub const STEP_OPTIONS_LEN_MAX: usize = 4_096;

/// The claim name that stands for the client id in CONNECT.
pub const CLIENT_ID: &str = "mqtt:client-id";
/// The claim name that stands for the user name in CONNECT.
pub const USER_NAME: &str = "mqtt:user";

/// Replaces the URLs of steps while outbound traffic is paused. It is not a valid URL, so the step fails on an edge of
/// any version.
pub const PAUSED_URL: &str = "paused until resumed";

/// Secret bytes, which are never logged or shown again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The login configuration that every edge holds. Users are too numerous to include, so edges request each from the
/// leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logins {
    /// The login steps, in the order in which they are tried.
    pub steps: Vec<LoginStep>,
    /// The ACL rules of each app that has any, sorted by app id.
    pub rules: Vec<(AppId, Vec<TopicRule>)>,
    /// The certificate revocation lists, one per CA and scope.
    pub revoked: Vec<RevocationList>,
}

impl Logins {
    /// Returns this configuration with every step that would call a server made to fail. Omitting those steps instead
    /// could admit clients that they would deny.
    #[must_use]
    pub fn without_calls(mut self) -> Self {
        for step in &mut self.steps {
            if let LoginMethod::Hook(LoginHook { url, .. })
            | LoginMethod::Jwt { keys: JwtKeys::Url(url), .. } = &mut step.method
            {
                PAUSED_URL.clone_into(url);
            }
        }
        self
    }

    /// Returns this configuration for an edge that does not support [`StepOptions`]. A step is made to fail if ignoring
    /// its options would allow too much.
    #[must_use]
    pub fn without_options(mut self, options: &OptionsByStep) -> Self {
        let is_restricted =
            |step: &LoginStep| options.of(step.id).is_some_and(|it| it.restrict(&step.method));
        for step in self.steps.iter_mut().filter(|step| is_restricted(step)) {
            step.method = LoginMethod::Hook(LoginHook {
                url: "this step needs a newer edge".to_owned(),
                headers: Vec::new(),
                timeout_ms: 1,
                calls_max: 1,
                cache_ms: 0,
            });
        }
        self
    }

    /// Returns the ACL rules of one app.
    pub fn rules_of(&self, app: AppId) -> &[TopicRule] {
        self.rules.iter().find(|(other, _)| *other == app).map_or(&[], |(_, rules)| rules)
    }
}

/// One way for terminals to authenticate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginStep {
    /// A unique id that apply assigns. Terminals admitted under an id are disconnected when no step has that id.
    pub id: u64,
    /// The name that operators use.
    pub name: String,
    /// The app into which the step admits terminals.
    pub app: LoginApp,
    /// The listeners that the step applies to; empty for all.
    pub listeners: Vec<ListenerKind>,
    /// The step applies only to client ids with this prefix.
    pub client_id_prefix: String,
    /// How the step authenticates a client.
    pub method: LoginMethod,
    /// CA certificates in PEM. A step that calls a server trusts them in addition to the system's CAs, and a
    /// certificate step trusts only them.
    pub trust: String,
    /// The claim that holds the terminal's id.
    pub terminal: String,
    /// If set, the first login registers the terminal, with attributes from these claims.
    pub register: Option<AttributeClaims>,
}

/// The options of a login step. Needs [`Level::V0_3`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOptions {
    /// The required claims, as sorted `(claim, value)` pairs. A value may contain placeholders.
    pub required: Vec<(String, String)>,
    /// The claim that `{user}` stands for in ACL rules.
    pub user_claim: Option<String>,
    /// The step applies only to user names with this prefix.
    pub user_prefix: String,
    /// Which terminals of other owners the step's users may log in as.
    pub sharing: IdSharing,
    /// Whether every login sets the terminal's attributes, not only the first.
    pub relabels: bool,
}

impl StepOptions {
    /// Returns whether ignoring these options could grant a terminal more access.
    pub fn restrict(&self, method: &LoginMethod) -> bool {
        // Without this claim, a hook's `{user}` is the user name in CONNECT, while tokens and certificates have no
        // user.
        let replaces_user = self.user_claim.is_some() && matches!(method, LoginMethod::Hook(_));
        replaces_user || !self.required.is_empty() || !self.user_prefix.is_empty() || self.relabels
    }
}

/// The options of each step that has any, keyed by [`LoginStep::id`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionsByStep(pub Vec<(u64, StepOptions)>);

impl OptionsByStep {
    /// Returns the options of one step.
    pub fn of(&self, step: u64) -> Option<&StepOptions> {
        self.0.iter().find(|(id, _)| *id == step).map(|(_, options)| options)
    }
}

/// How a step determines a terminal's app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginApp {
    /// Always this app.
    Fixed(AppId),
    /// The app named by this claim.
    Claim(String),
}

/// How a step authenticates a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginMethod {
    /// Checks the password against the app's users.
    Passwd {
        /// Whether the user is looked up by client id instead of user name.
        by_client_id: bool,
    },
    /// Verifies the password as a third-party JWT.
    Jwt {
        /// The keys that verify the token.
        keys: JwtKeys,
        /// The required `iss` claim; empty for any.
        issuer: String,
        /// The token's `aud` claim must have one of these values; empty for any.
        audiences: Vec<String>,
    },
    /// Asks an HTTP server that the operator runs.
    Hook(LoginHook),
    /// Checks the client certificate of the TLS handshake.
    Certificate,
}

/// The keys that verify third-party tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JwtKeys {
    /// The key set (JWKS) at this URL.
    Url(String),
    /// These public keys, as PEM or as a key set.
    Public(String),
    /// A secret shared with the issuer, which signs with it.
    Shared(Secret),
}

/// An HTTP server that decides each login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginHook {
    /// The URL that login requests are posted to.
    pub url: String,
    /// The headers to send with every call.
    pub headers: Vec<(String, Secret)>,
    /// The timeout of one call in milliseconds, including its time in the queue.
    pub timeout_ms: u32,
    /// The maximum number of concurrent calls per edge.
    pub calls_max: u32,
    /// How long a successful login is cached, in milliseconds.
    pub cache_ms: u32,
}

/// The claims from which a terminal's attributes are taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "LabelClaims")]
pub struct AttributeClaims {
    /// The claim that holds the alias.
    pub alias: Option<String>,
    /// The tags as sorted `(key, claim)` pairs with distinct keys.
    pub tags: Vec<(String, String)>,
}

/// An ACL rule, which allows or denies the use of some topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRule {
    /// `true` if the rule allows, `false` if it denies.
    pub allows: bool,
    /// The action that the rule applies to.
    pub action: TopicAction,
    /// The topic filter, which may contain placeholders.
    pub filter: String,
}

/// What a login adds to its app's ACL rules. It is stored with the will, because the app's rules may change before the
/// will is published.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRules {
    /// The value of the `{user}` placeholder.
    pub user: Option<String>,
    /// The login's own rules, which are checked before the app's.
    pub rules: Vec<TopicRule>,
    /// Whether the login is exempt from all rules.
    pub is_superuser: bool,
    /// The id of the step that admitted the login. The will is discarded if the step is removed.
    pub step: Option<u64>,
    /// The name and [`UserRow::serial`] of a password user. The will is discarded if the user is changed or removed.
    pub account: Option<(String, u64)>,
}

impl OwnRules {
    /// Returns the approximate size in bytes.
    pub fn size(&self) -> usize {
        self.user.as_ref().map_or(0, String::len)
            + self.account.as_ref().map_or(0, |(name, _)| name.len())
            + self.rules.iter().map(|rule| 4 + rule.filter.len()).sum::<usize>()
    }
}

/// Whether a credential permits the will of its connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillRight {
    /// The credential's own filters allow the will.
    Allowed,
    /// The will is discarded.
    Refused,
    /// The ACL rules are checked when the will is due.
    ByRules(OwnRules),
}

/// The action that an ACL rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicAction {
    /// Publishing, including wills.
    Publish,
    /// Subscribing, including shared subscriptions.
    Subscribe,
    /// Both publishing and subscribing.
    All,
}

/// The certificates that a CA has revoked, taken from its CRL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationList {
    /// The CA's name, as text.
    pub issuer: String,
    /// The raw CRL extensions that say which of the CA's keys, and which part of its certificates, the list covers.
    pub scope: Vec<u8>,
    /// When the CA issued the list, in seconds since the Unix epoch.
    pub issued_s: u64,
    /// For each certificate, the first eight bytes of the SHA-256 of the CA's name and the serial number, in ascending
    /// order.
    pub marks: Vec<u64>,
}

impl RevocationList {
    /// Returns whether both lists have the same issuer and scope, so that the later one replaces the other.
    pub fn is_same_as(&self, other: &Self) -> bool {
        (&self.issuer, &self.scope) == (&other.issuer, &other.scope)
    }
}

/// The stored record of a password user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRow {
    /// A unique number that apply assigns. A changed user gets a new one.
    pub serial: u64,
    /// The user's settings.
    pub user: User,
}

/// The settings of a password user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The password hash, as text that names its algorithm.
    pub hash: Secret,
    /// Whether the user is exempt from all ACL rules.
    pub is_superuser: bool,
    /// The user's own ACL rules, which are checked before the app's.
    pub rules: Vec<TopicRule>,
}

/// The counters of the login configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginCounts {
    /// The number of changes to [`Logins`]. A step's id is the number of the change that added it.
    pub changes: u64,
    /// The last assigned [`UserRow::serial`].
    pub users: u64,
    /// The number of commands that changed or removed users.
    pub voided: u64,
}

/// The serials of the users that one command changed or removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoidedUsers(pub Vec<u64>);

/// A change to login steps, ACL rules, users or owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginChange {
    /// Adds a step, or replaces the step with the same name and keeps its id.
    SetStep {
        /// The step. Its `id` field is ignored.
        step: Box<LoginStep>,
        /// The name of the step to insert it before. With `None`, a new step goes last and an existing one keeps its
        /// position.
        before: Option<String>,
    },
    /// Removes the step with this name.
    RemoveStep(String),
    /// Replaces the ACL rules of an app.
    SetRules(AppId, Vec<TopicRule>),
    /// Replaces the revocation list with the same issuer and scope.
    SetRevocationList(RevocationList),
    /// Adds or replaces users by name, and removes those given as `None`. Returns `Applied::Changed`.
    SetUsers(AppId, Vec<(String, Option<User>)>),
    /// Readmits a revoked terminal: its logins without an issue time, such as passwords, count as issued after its last
    /// revocation.
    Readmit(AppId, TerminalId),
    /// Replaces the ACL rules of these users, skipping users that do not exist. Returns `Applied::Changed`.
    SetUserRules(AppId, Vec<(String, Vec<TopicRule>)>),
    /// Like [`Self::SetStep`], with options.
    SetStepWithOptions {
        /// The step. Its `id` field is ignored.
        step: Box<LoginStep>,
        /// The name of the step to insert it before.
        before: Option<String>,
        /// The step's options.
        options: Box<StepOptions>,
    },
    /// Records the owner, registration and attributes of a terminal that logs in, unless the terminal has another
    /// owner.
    Admit {
        /// The login to record.
        login: Box<Login>,
    },
    /// Sets the owners of those of these terminals that have none.
    AddOwners(AppId, Vec<(TerminalId, Owner)>),
    /// Records that these registered terminals have proven their ids.
    ProveIds(AppId, Vec<TerminalId>),
    /// Replaces or removes the owner of a terminal.
    SetOwner(AppId, TerminalId, Option<Owner>),
    /// Replaces all steps and the ACL rules of some apps together, so that no login meets a mixture of old and new.
    Replace {
        /// The steps in their order. A step keeps the id of the stored step with its name.
        steps: Vec<(LoginStep, StepOptions)>,
        /// The new rules of each app whose rules change.
        rules: Vec<(AppId, Vec<TopicRule>)>,
    },
}

impl LoginChange {
    /// Returns the level that a cluster needs for this change.
    pub fn since(&self) -> Level {
        match self {
            Self::SetStep { .. }
            | Self::RemoveStep(_)
            | Self::SetRules(..)
            | Self::SetRevocationList(_)
            | Self::SetUsers(..)
            | Self::Readmit(..) => Level::V0_2,
            Self::SetUserRules(..)
            | Self::SetStepWithOptions { .. }
            | Self::Admit { .. }
            | Self::AddOwners(..)
            | Self::ProveIds(..)
            | Self::SetOwner(..) => Level::V0_3,
            Self::Replace { .. } => Level::V0_4,
        }
    }
}

/// An edge's request to the leader during a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginAsk {
    /// Requests the user with this name.
    User(AppId, String),
    /// Asks whether the terminal may connect, and requests its attributes.
    Admit {
        /// The terminal's app.
        app: AppId,
        /// The terminal's id, and the attributes to register it with if `register` is set.
        terminal: NewTerminal,
        /// When the credential was issued, in seconds since the Unix epoch. 0 means that there is no credential, and
        /// `None` that it has no issue time.
        issued_at: Option<u64>,
        /// Whether to register the terminal if it is not registered.
        register: bool,
    },
    /// Requests the users affected by this command, as numbered by [`LoginCounts::voided`] from 1.
    Voided(u64),
    /// Like [`Self::Admit`], but also checks the terminal's owner. Needs [`Level::V0_3`].
    AdmitLogin {
        /// The login to check.
        login: Login,
        /// When the credential was issued, as in [`Self::Admit`].
        issued_at: Option<u64>,
    },
    /// Asks whether the first terminal is unknown while one of the others is known. Needs [`Level::V0_3`].
    KnownElsewhere((AppId, TerminalId), Vec<(AppId, TerminalId)>),
}

impl LoginAsk {
    /// Returns the app that the request is about, if any.
    pub fn app(&self) -> Option<AppId> {
        match self {
            Self::User(app, _) | Self::Admit { app, .. } | Self::KnownElsewhere((app, _), _) => Some(*app),
            Self::AdmitLogin { login, .. } => Some(login.app),
            Self::Voided(_) => None,
        }
    }
}

/// The leader's response to a [`LoginAsk`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginAnswer {
    /// The user, if it exists.
    User(Option<UserRow>),
    /// The terminal may connect.
    Admitted {
        /// The time when its credential counts as issued, in seconds since the Unix epoch.
        issued_at: u64,
        /// The terminal's current attributes.
        #[serde(rename = "labels")]
        attributes: Attributes,
    },
    /// The affected users; `None` if the command is too old to be remembered.
    Voided(Option<VoidedUsers>),
    /// Refuses [`LoginAsk::AdmitLogin`]: the terminal has another owner.
    OtherOwner,
    /// The response to [`LoginAsk::KnownElsewhere`].
    KnownElsewhere(bool),
}
