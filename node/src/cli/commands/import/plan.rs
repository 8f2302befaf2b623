//! Turns the parsed files into the requests of an import. Items that the cluster would refuse are left out and counted
//! for the report.

use std::{collections::BTreeMap, sync::Arc};

use cluster_grpc::admin;
use cluster_proto::{
    TerminalId,
    limits::{MQTT_PACKET_LEN_MAX, PAYLOAD_LEN_MAX, PROPERTIES_LEN_MAX},
    login::USER_NAME_LEN_MAX,
};
use fabric_core::{
    mqtt::rules,
    subscriptions::filter::{is_own_topic, is_sys_topic, matches, validate_filter, validate_topic},
};
use import::{ImportData, Message, Session, Subscription};
use prost::Message as _;

use super::{Part, SessionArgs, access::Access};

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) access: Access,
    pub(super) retained: Vec<admin::ImportedMessage>,
    pub(super) terminals: Vec<admin::ImportedTerminal>,
    /// By terminal, oldest first.
    pub(super) queued: Vec<(String, Vec<Arc<Message>>)>,
    pub(super) left_out: Vec<String>,
    pub(super) now_s: u64,
    pub(super) sessions: SessionArgs,
    /// The items that were left out, by reason: their number and the first of them.
    unfit: BTreeMap<&'static str, (usize, String)>,
}

impl Plan {
    pub(super) fn new(
        found: ImportData,
        users: Vec<admin::User>,
        is_wanted: impl Fn(Part) -> bool,
        options: SessionArgs,
        now_s: u64,
    ) -> Result<Self, String> {
        let ImportData {
            retained,
            sessions,
            users: exported,
            app_rules,
            lists_app_rules,
            mut user_rules,
            left_out,
            ..
        } = found;
        let mut plan = Self { left_out, now_s, sessions: options, ..Self::default() };
        for rule in app_rules.iter().chain(user_rules.values().flatten()) {
            rules::parse(rule).map_err(|why| format!("the rule {rule:?} cannot be used: {why}"))?;
        }
        if !is_wanted(Part::Users) {
            // Their rules are replaced too.
            for name in
                exported.into_iter().map(|user| user.name).chain(users.into_iter().map(|user| user.name))
            {
                user_rules.entry(name).or_default();
            }
        } else {
            let user = |import::User { name, hash, is_superuser }| admin::User {
                name,
                hash,
                is_superuser,
                rules: Vec::new(),
            };
            // If two users have the same name, the later one wins.
            let all = exported.into_iter().map(user).chain(users).map(|user| (user.name.clone(), user));
            plan.access.users = all.collect::<BTreeMap<_, _>>().into_values().collect();
        }
        if is_wanted(Part::Rules) {
            for user in &mut plan.access.users {
                user.rules = user_rules.remove(&user.name).unwrap_or_default();
            }
            plan.access.lists_app_rules = lists_app_rules;
            (plan.access.rules, plan.access.of_others) = (app_rules, user_rules);
        }
        if is_wanted(Part::Retained) {
            let last: BTreeMap<_, _> = retained.iter().map(|message| (&message.topic, message)).collect();
            let fit: Vec<_> =
                last.into_values().filter(|message| plan.is_fit(message, MQTT_PACKET_LEN_MAX)).collect();
            plan.retained = fit.into_iter().map(|message| as_request(message, now_s)).collect();
        }
        if is_wanted(Part::Terminals) || is_wanted(Part::Sessions) {
            sessions.into_iter().for_each(|session| plan.add_session(session, is_wanted(Part::Sessions)));
        }
        for (what, (count, first)) in std::mem::take(&mut plan.unfit) {
            plan.left_out.push(format!("{what} are left out: {count}, such as {first:?}."));
        }
        Ok(plan)
    }

    /// For a cluster that is not upgraded yet.
    pub(super) fn leave_out_owners(&mut self) {
        self.terminals.iter_mut().for_each(|terminal| terminal.user.clear());
        let sentence = "Owners are left out until the cluster's upgrade is finished: any user can log in as these terminals.";
        self.left_out.push(sentence.to_owned());
    }

    /// Returns whether a retained message is larger than a cluster below level 9 imports.
    pub(super) fn has_large_retained(&self) -> bool {
        self.retained.iter().any(|message| message.payload.len() > PAYLOAD_LEN_MAX)
    }

    /// For a cluster that is not upgraded yet.
    pub(super) fn leave_out_large_retained(&mut self) {
        let count = self.retained.extract_if(.., |message| message.payload.len() > PAYLOAD_LEN_MAX).count();
        self.left_out.push(format!(
            "Retained messages over 1 MiB are left out until the cluster's upgrade is finished: {count}."
        ));
    }

    fn add_session(&mut self, session: Session, is_whole: bool) {
        let Session { client_id: id, user, expiry_s, mut subscriptions, mut queued } = session;
        if TerminalId::new(id.as_str()).is_err() {
            return self.leave_out("Sessions whose client id is not a valid terminal id", &id);
        }
        let user = user.filter(|_| !self.sessions.no_owners).unwrap_or_default();
        if user.len() > USER_NAME_LEN_MAX {
            return self
                .leave_out("Sessions whose user name is too long for an owner (see --no-owners)", &id);
        }
        if !is_whole {
            return self.terminals.push(admin::ImportedTerminal { id, user, ..Default::default() });
        }
        for unfit in subscriptions
            .extract_if(.., |it| validate_filter(&it.filter).is_err() || is_sys_topic(&it.filter))
        {
            self.leave_out("Subscriptions to $SYS, or with a filter beyond the limits,", &unfit.filter);
        }
        // A queued message becomes a push.
        queued.retain(|message| self.is_fit(message, PAYLOAD_LEN_MAX));
        if !self.sessions.unchecked_queues {
            let is_subscribed = |topic: &str| subscriptions.iter().any(|it| matches(topic, &it.filter));
            for message in queued.extract_if(.., |message| !is_subscribed(&message.topic)) {
                let what = "Queued messages that no stored subscription matches (see --unchecked-queues)";
                self.leave_out(what, &message.topic);
            }
        }
        self.queued.push((id.clone(), queued));
        let subscriptions = subscriptions.into_iter().map(subscription).collect();
        self.terminals.push(admin::ImportedTerminal {
            id,
            session_expiry_s: expiry_s.unwrap_or(u32::MAX),
            subscriptions,
            user,
        });
    }

    fn is_fit(&mut self, message: &Message, payload_len_max: usize) -> bool {
        let is_topic =
            |topic: &String| validate_topic(topic).is_ok() && !is_sys_topic(topic) && !is_own_topic(topic);
        let unfit = if message.expires_at_s.is_some_and(|at_s| at_s <= self.now_s) {
            "Messages that have expired"
        } else if message.payload.len() > payload_len_max
            || properties(message).encoded_len() > PROPERTIES_LEN_MAX
        {
            "Messages that are too large"
        } else if !is_topic(&message.topic) || !message.response_topic.iter().all(is_topic) {
            "Messages whose topic or response topic is not allowed here"
        } else {
            return true;
        };
        self.leave_out(unfit, &message.topic);
        false
    }

    fn leave_out(&mut self, what: &'static str, name: &str) {
        self.unfit.entry(what).or_insert_with(|| (0, name.chars().take(80).collect())).0 += 1;
    }
}

fn subscription(found: Subscription) -> admin::ImportedSubscription {
    admin::ImportedSubscription {
        filter: found.filter,
        qos: found.qos.into(),
        no_local: found.no_local,
        retain_as_published: found.retain_as_published,
        retain_handling: found.retain_handling.into(),
        identifier: found.identifier.unwrap_or(0),
    }
}

pub(super) fn as_request(message: &Message, now_s: u64) -> admin::ImportedMessage {
    admin::ImportedMessage {
        topic: message.topic.clone(),
        payload: message.payload.clone(),
        qos: message.qos.into(),
        ttl_ms: message.expires_at_s.map_or(0, |at_s| at_s.saturating_sub(now_s).saturating_mul(1_000)),
        properties: Some(properties(message)),
    }
}

fn properties(message: &Message) -> admin::Properties {
    let user =
        |(name, value): &(String, String)| admin::UserProperty { name: name.clone(), value: value.clone() };
    admin::Properties {
        payload_is_utf8: message.payload_is_utf8,
        content_type: message.content_type.clone(),
        response_topic: message.response_topic.clone(),
        correlation_data: message.correlation_data.clone(),
        user_properties: message.user_properties.iter().map(user).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_cluster_would_refuse_is_left_out_and_counted() {
        let message = |topic: &str, expires_at_s| Message {
            topic: topic.to_owned(),
            expires_at_s,
            ..Message::default()
        };
        let session = |id: &str| Session { client_id: id.to_owned(), ..Session::default() };
        let found = ImportData {
            retained: vec![message("a", Some(9)), message("b", Some(12)), message("$carillon/a", None)],
            sessions: vec![session("tv"), session("a\n"), session("b\n")],
            ..ImportData::default()
        };
        let plan = Plan::new(found, Vec::new(), |_| true, SessionArgs::default(), 10).expect("a plan");
        assert_eq!((plan.retained.len(), plan.retained[0].ttl_ms, plan.terminals.len()), (1, 2_000, 1));
        assert_eq!(plan.left_out.len(), 3, "{:?}", plan.left_out);
        assert!(
            plan.left_out[2].ends_with("terminal id are left out: 2, such as \"a\\n\"."),
            "{:?}",
            plan.left_out
        );
    }

    #[test]
    fn a_retained_message_may_be_as_large_as_a_packet_once_the_cluster_is_upgraded() {
        let message =
            |len: usize| Message { topic: len.to_string(), payload: vec![0; len], ..Message::default() };
        let retained = [PAYLOAD_LEN_MAX, MQTT_PACKET_LEN_MAX, MQTT_PACKET_LEN_MAX + 1].map(message).into();
        let found = ImportData { retained, ..ImportData::default() };
        let mut plan = Plan::new(found, Vec::new(), |_| true, SessionArgs::default(), 10).expect("a plan");
        assert_eq!((plan.retained.len(), plan.left_out.len(), plan.has_large_retained()), (2, 1, true));
        plan.leave_out_large_retained();
        assert_eq!((plan.retained.len(), plan.left_out.len(), plan.has_large_retained()), (1, 2, false));
    }
}
