//! Gathers the leader's commands into calls of the proposer.

use cluster_proto::{
    command::{EventChange, TerminalChange},
    event::Witnessed,
    fallback::FallbackChange,
    limits::PROPOSAL_BATCH_LEN_MAX,
};
use raft_store::{Command, CommandBody};

use crate::leader::Token;

/// Commands for one call of the proposer, which become part of one log entry.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) tokens: Vec<Token>,
    pub(crate) commands: Vec<Command>,
    pub(crate) bytes: usize,
    /// Whether any of the commands is awaited, so that the batch must not wait for a later log entry.
    pub(crate) is_awaited: bool,
    weight: u64,
}

impl Batch {
    pub(crate) fn with_capacity(commands: usize) -> Self {
        Self {
            tokens: Vec::with_capacity(commands),
            commands: Vec::with_capacity(commands),
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, token: Token, command: Command, weight: u64) {
        self.bytes += size(&command.body);
        self.weight += weight;
        self.tokens.push(token);
        self.commands.push(command);
    }

    pub(crate) fn is_full(&self) -> bool {
        // Half an entry, so that the last command seldom exceeds a whole one.
        self.bytes >= PROPOSAL_BATCH_LEN_MAX || self.weight >= tables::ENTRY_WEIGHT_MAX / 2
    }
}

/// Estimates a command's size in bytes from its payloads, filters and sets. Its other fields are small.
fn size(body: &CommandBody) -> usize {
    match body {
        CommandBody::Audited { body, .. } => 1_024 + size(body),
        CommandBody::Access(cluster_proto::access::AccessChange::RevokeAll { revocations, .. }) => {
            512 + revocations.len() * 32
        }
        CommandBody::AfterExchange(_, body)
        | CommandBody::Behind(_, body)
        | CommandBody::IfUnchanged { body, .. } => size(body),
        CommandBody::WithHanded(handed, body) => {
            size(body) + handed.pushes.iter().map(|(_, set)| 8 + set.serialized_size()).sum::<usize>()
        }
        CommandBody::AcceptPush(accept) => accept.message.size(),
        CommandBody::Events(EventChange::Publish(_, accept)) => 256 + accept.message.size(),
        CommandBody::Events(EventChange::Record(_, Witnessed::Published(message))) => 256 + message.size(),
        CommandBody::AcceptBundle(bundle) => 64 + bundle.pushes.size(),
        CommandBody::AcceptPart(part, bundle) => 64 + part.options.len() * 32 + bundle.pushes.size(),
        CommandBody::PubRels(all) => 64 + all.len() * 16,
        CommandBody::Retain { message, .. } | CommandBody::Relay { message, .. } => message.size(),
        CommandBody::OpenSession(open) => 256 + open.will.as_ref().map_or(0, |will| will.message.size()),
        CommandBody::OpenSessionWithRules(open, own_rules) => {
            256 + open.will.as_ref().map_or(0, |will| will.message.size()) + own_rules.size()
        }
        CommandBody::ConnectionsLost { terminals, .. }
        | CommandBody::Fallback(FallbackChange::EdgeLost(terminals)) => 64 + terminals.serialized_size(),
        CommandBody::RecordConnected { connected, disconnected, .. } => {
            64 + connected.serialized_size() + disconnected.serialized_size()
        }
        CommandBody::RecordReceipts { items, steps } => {
            let sets: usize = items.iter().map(|item| item.terminals.serialized_size()).sum();
            sets + steps.len() * 32
        }
        CommandBody::Terminal(TerminalChange::RegisterNew(_, terminal)) => {
            1_024
                + terminal
                    .tags
                    .iter()
                    .flatten()
                    .map(|(key, value)| 4 + key.len() + value.len())
                    .sum::<usize>()
        }
        CommandBody::Terminal(TerminalChange::LogOut { pushes, .. }) => 16 + pushes.len() * 12,
        CommandBody::Terminal(TerminalChange::RecordProfiles(_, reports)) => 16 + reports.len() * 64,
        CommandBody::RecordSeen { terminals, .. } => terminals.serialized_size(),
        CommandBody::CancelPush { in_flight, .. } => 256 + in_flight.serialized_size(),
        CommandBody::Collapse { pushes, .. } => {
            pushes.iter().map(|(_, set)| 64 + set.serialized_size()).sum()
        }
        CommandBody::ExpirePushes { pushes } => pushes.iter().map(|(_, set)| set.serialized_size()).sum(),
        CommandBody::RecordAppReceipts(receipts) => receipts.size(),
        CommandBody::RetainedLeft(left) => left.size(),
        CommandBody::RenewWill(renewal) => renewal.size(),
        CommandBody::Subscribe { subscriptions, .. } => {
            256 + subscriptions.iter().map(|wanted| 16 + wanted.filter.len()).sum::<usize>()
        }
        CommandBody::Unsubscribe { filters, .. } => {
            256 + filters.iter().map(|filter| 2 + filter.len()).sum::<usize>()
        }
        _ => 256,
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{AppId, Audience, Message, PushKind, Qos, TerminalId, command::AcceptPush};

    use super::*;

    #[test]
    fn the_message_of_an_event_counts_towards_the_size_of_its_batch() {
        let message = Message {
            app: AppId::DEFAULT,
            kind: PushKind::Topic,
            topic: "news".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: vec![0; 100_000].into(),
            properties: Default::default(),
            retain: false,
            publisher: None,
            tells_expiry: false,
        };
        let push = AcceptPush {
            message: message.clone(),
            audience: Audience::Topic,
            online: None,
            ttl_ms: 1,
            options: Default::default(),
            retained_ttl_ms: None,
            exchange: None,
            idempotency: None,
        };
        let tv = TerminalId::new("tv").expect("a valid id");
        for event in [
            EventChange::Publish(tv.clone(), Box::new(push)),
            EventChange::Record(tv, Witnessed::Published(message)),
        ] {
            assert!(size(&CommandBody::Events(event)) > 100_000);
        }
    }
}
