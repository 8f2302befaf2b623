//! Users and rules of an import: what is there is compared with the files, and changed in an order that allows no more.

use std::collections::BTreeMap;

use cluster_proto::{admin, login::USERS_PER_CHANGE_MAX};

use super::{Count, Told};
use crate::cli::{
    Failure,
    client::{self, Client, Repeat},
    login::passwd,
};

/// Rules by user name.
pub(super) type UserRules = BTreeMap<String, Vec<String>>;

/// What the files have.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// With their rules.
    pub(super) users: Vec<admin::User>,
    /// Of the app. Empty if no rules are imported.
    pub(super) rules: Vec<String>,
    /// Of users that no file has a password of.
    pub(super) of_others: UserRules,
    /// Rules that are there stay, except those of users whom the files give some.
    pub(super) keeps_rules: bool,
}

impl Access {
    /// Rules come first: nobody is let in without them.
    pub(super) async fn send(mut self, told: &mut Told, client: &mut Client) -> Result<(), Failure> {
        let has_rules = !self.rules.is_empty();
        told.rules = Count::new(self.rules.len(), 0);
        if has_rules {
            let changed =
                self.compare(existing(client).await?, &mut told.left_out).map_err(Failure::Refused)?;
            let there = app_rules(client).await?;
            if !told.dry_run {
                set_user_rules(&changed, client).await?;
            }
            self.send_app_rules(&there, told, client).await?;
        }
        told.users = Count::new(self.users.len(), 0);
        if !self.users.is_empty() {
            let put = passwd::put(&self.users, self.keeps_rules || !has_rules, client);
            told.users.taken = if told.dry_run { None } else { Some(put.await?) };
        }
        Ok(())
    }

    /// Returns the users that exist, are in no password file, and get other rules.
    fn compare(
        &mut self,
        mut existing: UserRules,
        notes: &mut Vec<String>,
    ) -> Result<Vec<admin::User>, String> {
        let (mut changed, mut unknown) = (Vec::new(), Vec::new());
        for (name, rules) in std::mem::take(&mut self.of_others) {
            match existing.remove(&name) {
                Some(there) if there == rules => {}
                Some(_) => changed.push(admin::User { name, rules, ..Default::default() }),
                None if has_own_deny(&rules, &self.rules) => {
                    return Err(format!(
                        "the user {name:?} has a deny, and is neither in the app nor in a password file of this import; \
                         leaving the deny out would allow more than before: give that file too, return the rule in the \
                         acl of a hook or token, or remove it"
                    ));
                }
                None => unknown.push(name),
            }
        }
        for user in &self.users {
            existing.remove(&user.name);
        }
        let kept =
            existing.into_iter().filter(|(_, rules)| !rules.is_empty()).map(|(name, _)| name).collect();
        let names = changed.iter().map(|user| user.name.clone()).collect();
        let groups: [(&str, Vec<String>); 3] = [
            ("Users of the app that get the rules of the files", names),
            ("Users that are in none of the files, and keep their own rules", kept),
            ("Users that do not exist, and whose allow rules are left out", unknown),
        ];
        for (what, names) in groups {
            notes.extend(names.first().map(|first| format!("{what}: {}, such as {first:?}.", names.len())));
        }
        Ok(changed)
    }

    async fn send_app_rules(
        &self,
        there: &[String],
        told: &mut Told,
        client: &mut Client,
    ) -> Result<(), Failure> {
        if there == self.rules {
            return Ok(());
        }
        if !there.is_empty() {
            told.left_out.push(match self.keeps_rules {
                true => "The app has other rules, which stay because of --keep-rules.".to_owned(),
                false => format!("The rules of the files replace those of the app: {}.", there.join("; ")),
            });
            if self.keeps_rules {
                return Ok(());
            }
        }
        if !told.dry_run {
            let request = admin::TopicRules { app: client.app.clone(), rules: self.rules.clone() };
            let set = |channel, request| async move { client::logins(channel).set_rules(request).await };
            client.call(Repeat::Same, request, set).await?;
        }
        told.rules.taken = Some(told.rules.found);
        Ok(())
    }
}

/// Whether the app's rules alone would allow something that a user's `own` deny.
fn has_own_deny(own: &[String], of_app: &[String]) -> bool {
    let is_deny = |rule: &String| rule.starts_with("deny");
    own.iter().enumerate().filter(|(_, rule)| is_deny(rule)).any(|(at, deny)| {
        let before = of_app.iter().position(|rule| rule == deny).map(|place| &of_app[..place]);
        !before.is_some_and(|before| before.iter().all(|rule| is_deny(rule) || own[..at].contains(rule)))
    })
}

async fn existing(client: &mut Client) -> Result<UserRules, Failure> {
    let (mut all, mut after) = (UserRules::new(), String::new());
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
    let get = |channel, request| async move { client::logins(channel).get_rules(request).await };
    Ok(client.call(Repeat::Read, admin::GetRulesRequest { app: client.app.clone() }, get).await?.rules)
}

async fn set_user_rules(users: &[admin::User], client: &mut Client) -> Result<(), Failure> {
    for users in users.chunks(USERS_PER_CHANGE_MAX) {
        let (app, users) = (client.app.clone(), users.to_vec());
        let request = admin::SetUsersRequest { app, users, keep_rules: false, rules_only: true };
        let set = |channel, request| async move { client::logins(channel).set_users(request).await };
        client.call(Repeat::Same, request, set).await?;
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
        assert!(!needs(&["allow all a"], &["deny all #"]));
    }
}
