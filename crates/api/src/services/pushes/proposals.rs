//! Proposes the pushes of one caller in order, small ones in bundles, and returns their results one by one.

use std::{
    collections::VecDeque,
    iter::{RepeatN, repeat_n},
    vec,
};

use cluster_proto::{
    Audience, Feature, Level,
    command::{AcceptOption, AcceptPush, CallBundle},
    provenance::{AudienceText, SentBy},
};
use raft_store::{Command, CommandBody, ProposeError, Proposed};
use tables::{Applied, ENTRY_WEIGHT_MAX};

use super::provenance;
use crate::{auth::Caller, services::Services};

pub(super) struct Proposals<'a> {
    services: &'a Services,
    level: Level,
    /// Whether the pushes are single calls that a node has merged.
    pub(super) are_merged: bool,
    /// About how many more pushes will be added.
    expected: usize,
    /// The open bundle, and the name of its sender.
    open: Option<(CallBundle, String)>,
    /// The weight of the topics of the pushes in `open`.
    weight: u64,
    /// Each command with its number of pushes.
    proposed: VecDeque<(Proposed, usize)>,
    /// The results of the last command that were not returned yet.
    results: vec::IntoIter<Applied>,
    /// The same, if all its pushes have one result.
    common: RepeatN<Result<Applied, ProposeError>>,
}

impl<'a> Proposals<'a> {
    pub(super) fn new(services: &'a Services, expected: usize) -> Self {
        Self {
            services,
            level: services.tables.level(),
            are_merged: false,
            expected,
            open: None,
            weight: 0,
            proposed: VecDeque::new(),
            results: vec::IntoIter::default(),
            common: repeat_n(Err(ProposeError::LEADER_LOST), 0),
        }
    }

    /// Adds a push after all earlier ones. It is proposed at the latest by [`Self::close_bundle`] or
    /// [`Self::next_result`].
    pub(super) fn add(
        &mut self,
        caller: &Caller,
        push: AcceptPush,
        options: Vec<AcceptOption>,
        written: Option<AudienceText>,
    ) {
        let tables = &self.services.tables;
        let is_topic = push.audience == Audience::Topic;
        // A bundle has no audit record, which a labelled push needs unless it is for one name.
        let is_audited = is_topic && AcceptOption::labels(&options).is_some();
        if is_audited || !CallBundle::may_hold(self.level, &push, &options) {
            self.close_bundle();
            return self.propose(self.unbundled(caller, push, options, written));
        }
        let weight = if is_topic { tables.weight_of_topic(push.message.app, &push.message.topic) } else { 0 };
        let has_room = self.open.as_ref().is_none_or(|(open, _)| open.has_room(&options));
        if !has_room || self.weight + weight > ENTRY_WEIGHT_MAX {
            self.close_bundle();
        }
        self.weight += weight;
        let (open, _) = self.open.get_or_insert_with(|| {
            (CallBundle::with_room(self.level, self.expected, &push), caller.name.clone())
        });
        self.expected = self.expected.saturating_sub(1);
        open.add(push, options);
        if open.is_full() {
            self.close_bundle();
        }
    }

    /// Waits for the result of the next push.
    pub(super) async fn next_result(&mut self) -> Result<Applied, ProposeError> {
        self.close_bundle();
        if self.results.len() + self.common.len() == 0
            && let Some((proposed, pushes)) = self.proposed.pop_front()
        {
            match proposed.one().await {
                Ok(Applied::Bundle(each)) => self.results = each.into_iter(),
                of_all => self.common = repeat_n(of_all, pushes),
            }
        }
        self.results.next().map(Ok).or_else(|| self.common.next()).unwrap_or(Err(ProposeError::LEADER_LOST))
    }

    /// Proposes the pushes that wait in the open bundle.
    pub(super) fn close_bundle(&mut self) {
        self.weight = 0;
        if let Some((open, sender)) = self.open.take() {
            self.propose(open.close(sender));
        }
    }

    fn unbundled(
        &self,
        caller: &Caller,
        push: AcceptPush,
        mut options: Vec<AcceptOption>,
        written: Option<AudienceText>,
    ) -> CommandBody {
        let tables = &self.services.tables;
        if !tables.has(Feature::Provenance) {
            return CommandBody::accept_push(push, options);
        }
        let act = provenance::audit(tables, caller, &push, &options);
        options.push(AcceptOption::SentBy(SentBy { sender: caller.name.clone(), written }));
        CommandBody::accept_push(push, options).audited(act)
    }

    fn propose(&mut self, body: CommandBody) {
        let (pushes, group, commands) = (body.pushes(), self.services.group(), [Command::own(body)]);
        let proposed =
            if self.are_merged { group.propose_merged(&commands) } else { group.propose_all(&commands) };
        self.proposed.push_back((proposed, pushes));
    }
}
