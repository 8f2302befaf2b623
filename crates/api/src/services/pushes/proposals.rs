//! Proposes the pushes of one call in order, small ones in bundles, and returns their results one by one.

use std::{
    collections::VecDeque,
    iter::{RepeatN, repeat_n},
    vec,
};

use cluster_proto::{
    Audience, Level,
    bundle::OpenBundle,
    command::{AcceptBundle, AcceptOption, AcceptPush, BundledPush},
    provenance::{AudienceText, SentBy},
};
use raft_store::{Command, CommandBody, ProposeError, Proposed};
use tables::{Applied, ENTRY_WEIGHT_MAX};

use super::provenance;
use crate::{auth::Caller, services::Services};

pub(super) struct Proposals<'a> {
    services: &'a Services,
    caller: &'a Caller,
    uses_bundles: bool,
    /// About how many more pushes will be added.
    expected: usize,
    open: Option<OpenBundle<BundledPush>>,
    /// The category of all pushes in `open`.
    category: Option<String>,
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
    pub(super) fn new(
        services: &'a Services,
        caller: &'a Caller,
        uses_bundles: bool,
        expected: usize,
    ) -> Self {
        Self {
            services,
            caller,
            uses_bundles,
            expected,
            open: None,
            category: None,
            weight: 0,
            proposed: VecDeque::new(),
            results: vec::IntoIter::default(),
            common: repeat_n(Err(ProposeError::LEADER_LOST), 0),
        }
    }

    /// Adds a push after all earlier ones. It is proposed at the latest by [`Self::next_result`].
    pub(super) fn add(
        &mut self,
        push: AcceptPush,
        options: Vec<AcceptOption>,
        written: Option<AudienceText>,
    ) {
        let category = if let [AcceptOption::Category(name)] = &options[..] { Some(name) } else { None };
        if !(self.uses_bundles && (options.is_empty() || category.is_some()) && push.may_bundle()) {
            self.close_bundle();
            return self.propose(self.unbundled(push, options, written));
        }
        let weight = match push.audience {
            Audience::Topic => self.services.tables.weight_of_topic(push.message.app, &push.message.topic),
            _ => 0,
        };
        if self.category.as_ref() != category || self.weight + weight > ENTRY_WEIGHT_MAX {
            self.close_bundle();
            self.category = category.cloned();
        }
        self.weight += weight;
        let open = self.open.get_or_insert_with(|| OpenBundle::with_room(self.expected, &push.message));
        self.expected = self.expected.saturating_sub(1);
        push.add_to(open);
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

    fn unbundled(
        &self,
        push: AcceptPush,
        mut options: Vec<AcceptOption>,
        written: Option<AudienceText>,
    ) -> CommandBody {
        let tables = &self.services.tables;
        if tables.level() < Level::V0_3 {
            return CommandBody::accept_push(push, options);
        }
        let act = provenance::audit(tables, self.caller, &push, &options);
        options.push(AcceptOption::SentBy(SentBy { sender: self.caller.name.clone(), written }));
        CommandBody::accept_push(push, options).audited(act)
    }

    fn close_bundle(&mut self) {
        self.weight = 0;
        if let Some(open) = self.open.take() {
            let sender = Some(self.caller.name.clone());
            self.propose(CommandBody::AcceptBundle(AcceptBundle {
                pushes: open.close(),
                refused: 0,
                sender,
                category: self.category.clone(),
            }));
        }
    }

    fn propose(&mut self, body: CommandBody) {
        let pushes = body.pushes();
        self.proposed.push_back((self.services.group().propose_all(&[Command::own(body)]), pushes));
    }
}
