//! Stores the login configuration: login steps, ACL rules, certificate revocation lists and password users.
//!
//! Steps, rules and lists share one row of bounded size, because edges are sent all of it. Each user has a row of its
//! own.

use cluster_proto::{
    AppId, Feature, TerminalId,
    command::Quotas,
    login::{
        LOGINS_LEN_MAX, LoginApp, LoginChange, LoginCounts, LoginStep, Logins, OptionsByStep, STEPS_MAX,
        StepOptions, TopicRule, User, UserRow, VOIDED_KEPT, VoidedUsers,
    },
    owner::Login,
    sign_in::SignInRow,
};

use super::{
    Standing, Tables, app,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
    terminal::owners,
};
use crate::{Applied, Effect, Refusal};

/// The issue time assumed for a credential without one, such as a password, unless its terminal was readmitted after a
/// revocation. It is so early that every revocation covers it.
const UNDATED_S: u64 = 1;

impl Tables {
    /// Returns the login steps, ACL rules and revocation lists, without those of deleted apps.
    pub fn logins(&self) -> Logins {
        let mut logins: Logins = self.query(|view| read(view, &keys::logins())).unwrap_or_default();
        keep_apps(&mut logins, |app| self.has_app(app));
        logins
    }

    /// Like `logins`, and also returns the options of the steps. Both are read at the same log position.
    pub fn logins_with_options(&self) -> (Logins, OptionsByStep) {
        let (logins, options) =
            self.query(|view| Ok((read(view, &keys::logins())?, read(view, &keys::step_options())?)));
        let mut logins: Logins = logins.unwrap_or_default();
        keep_apps(&mut logins, |app| self.has_app(app));
        (logins, options.unwrap_or_default())
    }

    /// Returns whether the terminal `here` is unknown while one of `others` is known. A terminal is known if it is
    /// registered, has an owner, or has a session.
    pub fn is_known_elsewhere(&self, here: &(AppId, TerminalId), others: &[(AppId, TerminalId)]) -> bool {
        let is_known = |(app, id): &(AppId, TerminalId)| {
            self.terminal_no(*app, id).is_some() || self.owner(*app, id).is_some()
        };
        !is_known(here) && others.iter().any(is_known)
    }

    /// Returns the change counters of the configuration and of users. Cheap to call.
    pub fn login_counts(&self) -> LoginCounts {
        self.query(|view| Ok(view.login_counts))
    }

    pub fn user(&self, app: AppId, name: &str) -> Option<UserRow> {
        self.query(|view| read(view, &keys::user(app, name)))
    }

    /// Returns up to `limit` of an app's password users whose names follow `after`, sorted by name.
    pub fn users(&self, app: AppId, after: &str, limit: usize) -> Vec<(String, User)> {
        self.query(|view| {
            let from = keys::after(keys::user(app, after));
            let end = keys::prefix_end(&keys::user(app, ""));
            let mut users = Vec::new();
            view.scan(&from, end, &mut |key, bytes| {
                let name = keys::text_of(key).ok_or_else(|| StoreError::damaged("user key", key))?;
                users.push((name.to_owned(), UserRow::decode(key, bytes)?.user));
                Ok(users.len() < limit)
            })?;
            Ok(users)
        })
    }

    /// Returns the former [`UserRow::serial`] of each password user that one command changed or removed, or `None` if
    /// that record is no longer stored. `ordinal` is the value of [`LoginCounts::voided`] after the command.
    pub fn voided_users(&self, ordinal: u64) -> Option<VoidedUsers> {
        self.query(|view| read(view, &keys::voided_users(ordinal)))
    }

    /// Returns a credential's effective issue time, or `None` if the credential is not admitted. `issued_at` is `None`
    /// for a credential without an issue time, such as a password.
    pub fn admitted_since(&self, app: AppId, id: &TerminalId, issued_at: Option<u64>) -> Option<u64> {
        let issued_at = self.login_date(app, id, issued_at);
        (self.standing(app, id, issued_at) == Standing::Admitted).then_some(issued_at)
    }

    /// Returns the issue time to record for a login's connection, or `None` if the login is refused.
    ///
    /// The result is the earliest time that is not revoked, whatever `issued_at` is. So the next sign-out or
    /// revocation is sure to cover the connection, even if that command is already being committed or the
    /// credential was issued by a clock that runs ahead.
    pub fn login_admitted_since(&self, login: &Login, issued_at: Option<u64>) -> Option<u64> {
        let (app, id) = (login.app, &login.terminal.id);
        // Read this before the checks. If a sign-out is applied during them, it then revokes the returned
        // time too.
        let date = self.revoked_until(app, id).saturating_add(1);
        if self.may_be_of_former_user(login) {
            return None;
        }
        if self.admitted_since(app, id, issued_at).is_some() {
            return Some(date);
        }
        let alias = self.terminal_by_id(app, id)?.alias;
        (login.outlasts_sign_out(issued_at.is_some(), alias.as_deref())
            && self.is_only_signed_out(app, id, self.login_date(app, id, issued_at)))
        .then_some(date)
    }

    /// Returns whether a login may belong to a user who has left the terminal. That is so if the terminal has had
    /// sign-ins, unless the login is known to belong to its current user or to the device, or signs the current user
    /// out.
    ///
    /// A recent issue time does not rule out a former user, because an identity provider keeps refreshing the tokens of
    /// a user who has left.
    pub fn may_be_of_former_user(&self, login: &Login) -> bool {
        self.terminal_no(login.app, &login.terminal.id)
            .filter(|no| self.query(|view| read::<SignInRow>(view, &keys::sign_in(*no))).is_some())
            .and_then(|no| self.terminal_by_no(no))
            .is_some_and(|terminal| !login.suits_user(terminal.alias.as_deref()))
    }

    fn login_date(&self, app: AppId, id: &TerminalId, issued_at: Option<u64>) -> u64 {
        let readmitted = || self.query(|view| read(view, &keys::readmitted(app, id)));
        issued_at.or_else(readmitted).unwrap_or(UNDATED_S)
    }
}

/// Applies a login command. The caller supplies `admit`, because admitting a login changes other domains too.
pub(super) fn change(
    txn: &mut Txn<'_>,
    change: LoginChange,
    admit: impl FnOnce(&mut Txn<'_>, &Login) -> Result<Applied, StoreError>,
) -> Result<Applied, StoreError> {
    if let Some(app) = app_of(&change)
        && !app::exists(txn, app)?
    {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match change {
        LoginChange::SetStep { step, before } => set_step_with(txn, *step, before, StepOptions::default()),
        LoginChange::SetStepWithOptions { step, before, options } => {
            set_step_with(txn, *step, before, *options)
        }
        LoginChange::Admit { login } => admit(txn, &login),
        LoginChange::AddOwners(app, all) => owners::add(txn, app, all),
        LoginChange::ProveIds(app, ids) => owners::prove(txn, app, &ids),
        LoginChange::SetOwner(app, id, owner) => owners::replace(txn, app, &id, owner),
        LoginChange::RemoveStep(name) => edit(txn, |logins, _| {
            logins.steps.remove(step_index(&logins.steps, &name)?);
            Ok(())
        }),
        LoginChange::SetRules(app, rules) => edit(txn, |logins, _| {
            set_rules(logins, app, rules);
            Ok(())
        }),
        LoginChange::Replace { steps, rules } => replace(txn, steps, rules),
        LoginChange::SetRevocationList(list) => edit(txn, |logins, _| {
            logins.revoked.retain(|other| !other.is_same_as(&list));
            logins.revoked.push(list);
            Ok(())
        }),
        LoginChange::SetUsers(app, users) => set_users(txn, app, users),
        LoginChange::SetUserRules(app, all) => {
            let mut users = Vec::new();
            for (name, rules) in all {
                let row = txn.read::<UserRow>(&keys::user(app, &name))?;
                users.extend(row.map(|row| (name, Some(User { rules, ..row.user }))));
            }
            set_users(txn, app, users)
        }
        LoginChange::Readmit(app, id) => {
            if let Some(until) = txn.read::<u64>(&keys::revoked(app, &id))? {
                txn.put(keys::readmitted(app, &id), &until.saturating_add(1));
            }
            Ok(Applied::Done)
        }
    }
}

/// Removes the login steps and ACL rules of a deleted app. The caller removes its users and readmissions by key prefix.
pub(super) fn forget_app(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    if let Some(mut logins) = txn.read::<Logins>(&keys::logins())? {
        keep_apps(&mut logins, |other| other != app);
        txn.put(keys::logins(), &logins);
        // Clear the cached configuration, because it is keyed by the change count, which stays the same here.
        txn.memory.logins = None;
    }
    Ok(())
}

fn keep_apps(logins: &mut Logins, stays: impl Fn(AppId) -> bool) {
    logins.steps.retain(|step| !matches!(step.app, LoginApp::Fixed(app) if !stays(app)));
    logins.rules.retain(|(app, _)| stays(*app));
}

fn app_of(change: &LoginChange) -> Option<AppId> {
    match change {
        LoginChange::SetStep { step, .. } | LoginChange::SetStepWithOptions { step, .. }
            if let LoginApp::Fixed(app) = step.app =>
        {
            Some(app)
        }
        LoginChange::AddOwners(app, _) | LoginChange::ProveIds(app, _) | LoginChange::SetOwner(app, ..) => {
            Some(*app)
        }
        LoginChange::SetRules(app, _)
        | LoginChange::SetUsers(app, _)
        | LoginChange::SetUserRules(app, _)
        | LoginChange::Readmit(app, _) => Some(*app),
        _ => None,
    }
}

/// Applies `change` to the login configuration and stores the result. `change` receives a unique change number.
fn edit(
    txn: &mut Txn<'_>,
    change: impl FnOnce(&mut Logins, u64) -> Result<(), Refusal>,
) -> Result<Applied, StoreError> {
    let mut logins = txn.read::<Logins>(&keys::logins())?.unwrap_or_default();
    let mut counts = txn.read::<LoginCounts>(&keys::login_counts())?.unwrap_or_default();
    counts.changes += 1;
    if let Err(refusal) = change(&mut logins, counts.changes) {
        return Ok(Applied::Refused(refusal));
    }
    Ok(store(txn, &logins, counts))
}

fn store(txn: &mut Txn<'_>, logins: &Logins, counts: LoginCounts) -> Applied {
    if !logins_fit(logins) {
        return Applied::Refused(Refusal::LoginsFull);
    }
    txn.put(keys::logins(), logins);
    txn.put(keys::login_counts(), &counts);
    txn.effects.push(Effect::LoginsChanged);
    Applied::Done
}

pub fn logins_fit(logins: &Logins) -> bool {
    logins.steps.len() <= STEPS_MAX && logins.encode().len() <= LOGINS_LEN_MAX
}

fn set_rules(logins: &mut Logins, app: AppId, rules: Vec<TopicRule>) {
    let at = logins.rules.partition_point(|(other, _)| *other < app);
    let end = at + usize::from(logins.rules.get(at).is_some_and(|(other, _)| *other == app));
    logins.rules.splice(at..end, (!rules.is_empty()).then_some((app, rules)));
}

fn replace(
    txn: &mut Txn<'_>,
    steps: Vec<(LoginStep, StepOptions)>,
    rules: Vec<(AppId, Vec<TopicRule>)>,
) -> Result<Applied, StoreError> {
    let of_steps = steps.iter().filter_map(|(step, _)| match step.app {
        LoginApp::Fixed(app) => Some(app),
        LoginApp::Claim(_) => None,
    });
    for app in of_steps.chain(rules.iter().map(|(app, _)| *app)) {
        if !app::exists(txn, app)? {
            return Ok(Applied::Refused(Refusal::UnknownApp));
        }
    }
    let mut logins = txn.read::<Logins>(&keys::logins())?.unwrap_or_default();
    let mut counts = txn.read::<LoginCounts>(&keys::login_counts())?.unwrap_or_default();
    let old = std::mem::take(&mut logins.steps);
    let mut all_options = OptionsByStep::default();
    for (step, options) in steps {
        counts.changes += 1;
        let id = step_index(&old, &step.name).map_or(counts.changes, |at| old[at].id);
        logins.steps.push(LoginStep { id, ..step });
        all_options.0.extend((options != StepOptions::default()).then_some((id, options)));
    }
    counts.changes += 1;
    for (app, rules) in rules {
        set_rules(&mut logins, app, rules);
    }
    let applied = store(txn, &logins, counts);
    if applied == Applied::Done {
        txn.put(keys::step_options(), &all_options);
    }
    Ok(applied)
}

/// Creates an app together with its ACL rules, or does neither.
pub(super) fn create_app(
    txn: &mut Txn<'_>,
    name: String,
    quotas: Quotas,
    rules: Vec<TopicRule>,
) -> Result<Applied, StoreError> {
    if txn.read::<AppId>(&keys::app_name(&name))?.is_none() {
        let app = AppId(txn.head.last_app + 1);
        let applied = edit(txn, |logins, _| {
            set_rules(logins, app, rules);
            Ok(())
        })?;
        if applied != Applied::Done {
            return Ok(applied);
        }
    }
    app::create(txn, name, quotas)
}

/// Adds or replaces a login step with its options, and forgets the options of steps that were removed.
fn set_step_with(
    txn: &mut Txn<'_>,
    step: LoginStep,
    before: Option<String>,
    options: StepOptions,
) -> Result<Applied, StoreError> {
    let name = step.name.clone();
    let applied = edit(txn, |logins, id| set_step(&mut logins.steps, LoginStep { id, ..step }, before))?;
    if applied == Applied::Done && txn.has(Feature::LoginOptions) {
        let steps = txn.read::<Logins>(&keys::logins())?.unwrap_or_default().steps;
        let old = txn.read::<OptionsByStep>(&keys::step_options())?.unwrap_or_default();
        let of = |step: &LoginStep| if step.name == name { Some(&options) } else { old.of(step.id) };
        let all = steps.iter().filter_map(|step| Some((step.id, of(step)?.clone())));
        let all = OptionsByStep(all.filter(|(_, options)| *options != StepOptions::default()).collect());
        if all != old {
            txn.put(keys::step_options(), &all);
        }
    }
    Ok(applied)
}

fn set_step(steps: &mut Vec<LoginStep>, mut step: LoginStep, before: Option<String>) -> Result<(), Refusal> {
    let mut at = steps.len();
    if let Ok(own) = step_index(steps, &step.name) {
        (step.id, at) = (steps.remove(own).id, own);
    }
    if let Some(before) = before.filter(|before| *before != step.name) {
        at = step_index(steps, &before)?;
    }
    steps.insert(at, step);
    Ok(())
}

fn step_index(steps: &[LoginStep], name: &str) -> Result<usize, Refusal> {
    steps.iter().position(|step| step.name == name).ok_or_else(|| Refusal::UnknownLogin(name.to_owned()))
}

fn set_users(
    txn: &mut Txn<'_>,
    app: AppId,
    users: Vec<(String, Option<User>)>,
) -> Result<Applied, StoreError> {
    let mut counts = txn.read::<LoginCounts>(&keys::login_counts())?.unwrap_or_default();
    let mut changed = 0;
    let mut voided = Vec::new();
    for (name, user) in users {
        let key = keys::user(app, &name);
        let old = txn.read::<UserRow>(&key)?;
        if old.as_ref().map(|old| &old.user) == user.as_ref() {
            continue;
        }
        changed += 1;
        voided.extend(old.map(|old| old.serial));
        match user {
            Some(user) => {
                counts.users += 1;
                txn.put(key, &UserRow { serial: counts.users, user });
            }
            None => txn.delete(key),
        }
    }
    if !voided.is_empty() {
        counts.voided += 1;
        txn.put(keys::voided_users(counts.voided), &VoidedUsers(voided));
        if counts.voided > VOIDED_KEPT {
            txn.delete(keys::voided_users(counts.voided - VOIDED_KEPT));
        }
        txn.effects.push(Effect::LoginsChanged);
    }
    txn.put(keys::login_counts(), &counts);
    Ok(Applied::Changed { changed, full: 0, next: None })
}
