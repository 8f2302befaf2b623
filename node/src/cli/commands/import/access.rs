//! Imports users and ACL rules. It compares the app's current users and rules with those in the files, and applies the
//! changes in an order that never grants more access than the old or the new state.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::login::USERS_PER_CHANGE_MAX;
use fabric_core::subscriptions::filter::overlaps;

use super::{Count, Report};
use crate::cli::{
    Failure,
    client::{Client, rpc},
    commands::login::passwd,
};

/// Rules by user name.
pub(super) type UserRules = BTreeMap<String, Vec<String>>;

/// The users and ACL rules in the files.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The users to import, with their rules.
    pub(super) users: Vec<admin::User>,
    /// The rules of the app. Empty if no rules are imported.
    pub(super) rules: Vec<String>,
    /// See [`import::ImportData::lists_app_rules`].
    pub(super) lists_app_rules: bool,
    /// The rules of users that the files mention but that are not imported.
    pub(super) of_others: UserRules,
    /// Keep the existing rules, except those of users for whom the files have rules.
    pub(super) keeps_rules: bool,
}

impl Access {
    /// Updates existing users first, then the app's rules, and adds new users last. So no user is subject to the app's
    /// new rules without their own.
    pub(super) async fn send(mut self, report: &mut Report, client: &mut Client) -> Result<(), Failure> {
        (report.users, report.rules) = (Count::new(self.users.len(), 0), Count::new(self.rules.len(), 0));
        let mut changed = 0;
        let keeps_rules = self.keeps_rules || self.rules.is_empty();
        if !self.rules.is_empty() {
            let existing = existing(client).await?;
            let there = app_rules(client).await?;
            let is_replaced = self.choose_app_rules(there, &mut report.left_out);
            let others = self.compare(&existing, &mut report.left_out).map_err(Failure::Refused)?;
            report.rules.taken = Some(if is_replaced { report.rules.found } else { 0 });
            if !report.dry_run {
                let old: Vec<_> =
                    self.users.extract_if(.., |user| existing.contains_key(&user.name)).collect();
                set_user_rules(&others, client).await?;
                changed += passwd::put(&old, keeps_rules, client).await?;
                if is_replaced {
                    set_app_rules(self.rules, client).await?;
                }
            }
        }
        if !report.dry_run {
            report.users.taken = Some(changed + passwd::put(&self.users, keeps_rules, client).await?);
        } else if report.users.found > 0 {
            report.users.taken = None;
        }
        Ok(())
    }

    /// Leaves in `self.rules` those that will be in force, and returns whether they are new.
    fn choose_app_rules(&mut self, there: Vec<String>, notes: &mut Vec<String>) -> bool {
        if there.is_empty() || there == self.rules {
            return there.is_empty();
        }
        let why = if self.keeps_rules {
            "because of --keep-rules"
        } else if self.rules == [import::LEAST_RULE] && !self.lists_app_rules {
            "because the files have only rules of single users"
        } else {
            notes.push(format!("The rules of the files replace those of the app: {}.", there.join("; ")));
            return true;
        };
        notes.push(format!("The app has other rules, which stay {why}."));
        self.rules = there;
        false
    }

    /// Returns the users that exist, are not imported, and get other rules.
    fn compare(&self, existing: &UserRules, notes: &mut Vec<String>) -> Result<Vec<admin::User>, String> {
        let imported: BTreeMap<_, _> = self.users.iter().map(|user| (&user.name, &user.rules)).collect();
        let mut groups = BTreeMap::<&str, Vec<&String>>::new();
        let mut others = Vec::new();
        for (name, there) in existing {
            let new = imported.get(name).copied().or_else(|| self.of_others.get(name));
            let what = match new.filter(|new| !(new.is_empty() && self.keeps_rules)) {
                None if there.is_empty() => continue,
                None => "Users that keep rules which are not in the files",
                Some(new) if new == there => continue,
                Some(new) => {
                    let user = admin::User { name: name.clone(), rules: new.clone(), ..Default::default() };
                    others.extend((!imported.contains_key(name)).then_some(user));
                    match there.iter().any(|rule| rule.starts_with("deny") && !new.contains(rule)) {
                        true => "Users that lose a deny, which is not in the files",
                        false => "Users that get other rules",
                    }
                }
            };
            groups.entry(what).or_default().push(name);
        }
        for (name, rules) in &self.of_others {
            if existing.contains_key(name) || rules.is_empty() {
                continue;
            }
            if has_own_deny(rules, &self.rules) {
                return Err(format!(
                    "the user {name:?} has a deny rule, but neither exists in the app nor is imported; omitting the \
                     rule would allow more than before: import the user too, return the rule in the acl of a hook \
                     or token, or remove the rule"
                ));
            }
            groups.entry("Users that do not exist, and whose rules are left out").or_default().push(name);
        }
        notes.extend(
            groups
                .into_iter()
                .map(|(what, names)| format!("{what}: {}, such as {:?}.", names.len(), names[0])),
        );
        Ok(others)
    }
}

/// Returns whether the app's rules alone may allow something that a user's `own` rules deny.
fn has_own_deny(own: &[String], of_app: &[String]) -> bool {
    own.iter().enumerate().filter(|(_, rule)| rule.starts_with("deny")).any(|(at, deny)| {
        let mut earlier = of_app.iter().take_while(|rule| *rule != deny);
        earlier.any(|rule| {
            rule.starts_with("allow") && !own[..at].contains(rule) && overlaps(&reach(rule), &reach(deny))
        })
    })
}

/// Returns a filter that covers all topics of a rule, whatever its placeholders stand for.
fn reach(rule: &str) -> String {
    let filter = rule.splitn(3, ' ').last().unwrap_or_default();
    match filter.split('/').position(|level| level.contains('{')) {
        Some(at) => filter.split('/').take(at).chain(["#"]).collect::<Vec<_>>().join("/"),
        None => filter.to_owned(),
    }
}

async fn set_app_rules(rules: Vec<String>, client: &mut Client) -> Result<(), Failure> {
    client.call(admin::TopicRules { app: client.app.clone(), rules }, rpc!(logins.set_rules)).await.map(drop)
}

async fn existing(client: &mut Client) -> Result<UserRules, Failure> {
    let mut all = UserRules::new();
    let mut after = String::new();
    loop {
        let page = passwd::page(after, client).await?;
        all.extend(page.users.into_iter().map(|user| (user.name, user.rules)));
        if page.next.is_empty() {
            return Ok(all);
        }
        after = page.next;
    }
}

async fn app_rules(client: &mut Client) -> Result<Vec<String>, Failure> {
    Ok(client.call(admin::GetRulesRequest { app: client.app.clone() }, rpc!(logins.get_rules)).await?.rules)
}

async fn set_user_rules(users: &[admin::User], client: &mut Client) -> Result<(), Failure> {
    for users in users.chunks(USERS_PER_CHANGE_MAX) {
        let app = client.app.clone();
        let users = users.to_vec();
        let request = admin::SetUsersRequest { app, users, keep_rules: false, rules_only: true };
        client.call(request, rpc!(logins.set_users)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deny_of_a_user_can_be_left_out_only_if_the_app_has_it_as_early() {
        let needs = |own: &[&str], of_app: &[&str]| {
            let [own, of_app] =
                [own, of_app].map(|rules| rules.iter().map(|&rule| rule.to_owned()).collect::<Vec<_>>());
            has_own_deny(&own, &of_app)
        };
        assert!(needs(&["deny all a"], &["allow all #"]));
        assert!(needs(&["deny all #"], &["allow all a", "deny all #"]));
        assert!(!needs(
            &["allow all a", "deny all b", "allow all c"],
            &["allow all a", "deny all b", "allow all #"]
        ));
        assert!(!needs(&["deny all a"], &["allow all b/{terminal}", "deny all #"]));
        assert!(needs(&["deny all b/c"], &["allow all b/{terminal}", "deny all #"]));
    }
}
