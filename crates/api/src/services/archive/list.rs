//! Searches for the pushes that match a request. Each page examines a bounded number of pushes.

use cluster_grpc::admin;
use cluster_proto::{AppReceipt, PushId, State, campaign::LABELS_MAX, rows::Sender};
use fabric_core::subscriptions::filter::{Filter, validate_filter};
use tables::{FoundPush, ListKind, PushQuery, Tables};
use tonic::Status;

use super::{condition::Condition, preview};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, page, pushes, validate},
    status,
};

/// The longest audience expression in a list, in bytes. Whole ones could exceed the message size limit of gRPC clients.
const TO_LEN_MAX: usize = 256;

pub(super) struct Listing {
    services: Services,
    /// Absent: it is over.
    query: Option<PushQuery>,
    condition: Option<Condition>,
    left: usize,
}

impl Services {
    pub(super) async fn listing(
        &self,
        caller: &Caller,
        asked: admin::ListPushesRequest,
    ) -> Result<Listing, Status> {
        let (app, _) = self.app_for(caller, &asked.app).await?;
        if asked.until_ms > 0 && asked.until_ms < asked.since_ms {
            let why = "the time is before since_ms: swap them, or leave one out";
            return Err(validate::wrong(Reason::FieldsConflict, "until_ms", why));
        }
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let condition = given(asked.state).map(|text| text.parse::<Condition>()).transpose();
        let condition = condition.map_err(|why| validate::wrong(Reason::FieldInvalid, "state", why))?;
        if asked.labels.len() > LABELS_MAX {
            return Err(validate::too_much("labels", asked.labels.len(), LABELS_MAX, "labels"));
        }
        if !asked.user.is_empty() && !asked.terminal.is_empty() {
            return Err(validate::wrong(
                Reason::FieldsConflict,
                "user",
                "give a user or a terminal, not both",
            ));
        }
        let label = |(at, text): (_, &String)| validate::push_label(&format!("labels[{at}]"), text);
        let mut query = PushQuery {
            app,
            since_ms: if asked.since_ms == 0 { 0 } else { self.tables.log_ms(asked.since_ms) },
            until_ms: (asked.until_ms > 0).then(|| self.tables.log_ms(asked.until_ms)),
            before: (asked.before > 0).then_some(PushId(asked.before)),
            topic: given(asked.topic).map(topic_filter).transpose()?,
            labels: asked.labels.iter().enumerate().map(label).collect::<Result<_, _>>()?,
            kind: kind(asked.kind)?,
            user: given(asked.user),
            needs_audience: condition.is_some(),
            preview: preview::for_caller(caller),
            ..PushQuery::default()
        };
        self.linearize().await?;
        if let Some(id) = given(asked.terminal).map(|id| validate::id("terminal", id)).transpose()? {
            let no = self.tables.terminal_no(app, &id).ok_or_else(|| status::no_terminal(&id))?;
            query.terminal = Some(no);
            let is_asked =
                |what: &AppReceipt| condition == Some(Condition { name: what.name(), bound: None });
            query.reported = AppReceipt::ALL.into_iter().find(is_asked);
            if condition.is_some_and(|it| it.is_a_state() && it.name == State::Pending.name()) {
                let mut owed = self.read_long(move |tables| tables.pending_for(no, true)).await?;
                owed.sort_unstable();
                query.among = Some(owed);
            }
        }
        if let Some(key) = given(asked.idempotency_key) {
            query.among = Some(self.tables.push_by_key(app, &key).into_iter().collect());
        }
        let left = if asked.limit == 0 { usize::MAX } else { asked.limit as usize };
        Ok(Listing { services: self.clone(), query: Some(query), condition, left })
    }
}

fn kind(asked: i32) -> Result<Option<ListKind>, Status> {
    let unknown =
        |_| validate::wrong(Reason::FieldInvalid, "kind", "must be a ListKind, such as LIST_KIND_SCHEDULED");
    Ok(match admin::ListKind::try_from(asked).map_err(unknown)? {
        admin::ListKind::Any => None,
        admin::ListKind::BackEnd => Some(ListKind::From(Sender::BackEnd)),
        admin::ListKind::Campaign => Some(ListKind::Labelled),
        admin::ListKind::Scheduled => Some(ListKind::Scheduled),
        admin::ListKind::Held => Some(ListKind::Held),
        admin::ListKind::Terminal => Some(ListKind::From(Sender::Terminal)),
    })
}

fn topic_filter(text: String) -> Result<String, Status> {
    match validate_filter(&text) {
        Ok(Filter::Shared { .. }) => {
            Err(validate::wrong(Reason::TopicInvalid, "topic", "name the filter without $share/NAME/"))
        }
        Ok(_) => Ok(text),
        Err(error) => Err(validate::wrong(Reason::TopicInvalid, "topic", error)),
    }
}

impl Listing {
    pub(super) async fn next(&mut self) -> Result<Option<admin::PushesPage>, Status> {
        let Some(query) = self.query.take() else { return Ok(None) };
        let limit = self.left.min(page::ITEMS_MAX);
        let condition = self.condition;
        let turn = self.services.read_long(move |tables| {
            let log_index = tables.applied().index;
            let found = tables.find_pushes(&query, limit, |counts, state| {
                condition.is_none_or(|it| it.holds(counts, state))
            });
            let (next, looked_until_ms) =
                found.next.map_or((0, 0), |(push, at_ms)| (push.0, tables.true_ms(at_ms)));
            (
                admin::PushesPage {
                    pushes: found.pushes.into_iter().map(|push| listed(tables, push, log_index)).collect(),
                    next,
                    looked_until_ms,
                },
                query,
            )
        });
        let (page, query) = turn.await?;
        self.left -= page.pushes.len();
        self.query = (page.next > 0 && self.left > 0)
            .then_some(PushQuery { before: Some(PushId(page.next)), ..query });
        Ok(Some(page))
    }
}

pub(super) fn listed(tables: &Tables, push: FoundPush, log_index: u64) -> admin::ListedPush {
    let FoundPush { id, record, counts, state, preview, .. } = push;
    let mut status = pushes::response(tables, id, &record, &counts, log_index);
    status.to_cut |= status.to.len() > TO_LEN_MAX;
    status.to.truncate(status.to.floor_char_boundary(TO_LEN_MAX));
    admin::ListedPush {
        status: Some(status),
        state: state.map(target_state).unwrap_or_default().into(),
        preview,
    }
}

fn target_state(state: State) -> admin::TargetState {
    admin::TargetState::from_str_name(&state.name().to_ascii_uppercase()).unwrap_or_default()
}
