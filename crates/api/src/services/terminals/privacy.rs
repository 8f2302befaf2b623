//! `Terminals/ExportUser` and `EraseUser`.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, AppReceipt, Feature, PushId, TerminalSet, receipts::StreamCursor, rows::QueueId, user::UserChange,
};
use raft_store::CommandBody;
use tables::{Applied, FoundPush, PushQuery, Tables, receipts::PageLimits};
use tonic::Status;

use super::sign_in::read_user;
use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, validate::wrong},
    status,
};

const DEVICES_MAX: usize = 1_000;
const PUSHES_MAX: usize = 200;
/// A page ends once its payloads have this many bytes.
const PAYLOADS_LEN_MAX: usize = 1024 * 1024;
/// The events of all users that one page examines.
const EVENTS: PageLimits = PageLimits { rows: 50_000, bytes: 2 * 1024 * 1024 };
/// The terminals that the leader prepares for one command.
const LEAVING_MAX: usize = 64;

impl Services {
    pub(super) async fn erase(
        &self,
        caller: &Caller,
        asked: admin::UserRecordRequest,
    ) -> Result<admin::EraseUserResponse, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let user = read_user(asked.user.clone())?;
        self.linearize().await?;
        let (mut deleted_devices, mut act) = (0, self.kept(caller.routine("user.erase", name, "")));
        loop {
            let leaving = self.tables.devices_of(app, &user).iter().take(LEAVING_MAX).collect();
            let body = CommandBody::User(Box::new(UserChange::Erase(app, user.clone()))).audited(act.take());
            match self.change_users(QueueId::Endings(app), leaving, body).await? {
                Applied::Changed { changed, next: Some(_), .. } => deleted_devices += changed,
                Applied::Changed { changed, .. } => {
                    let (is_out, categories) = self.tables.opt_outs_of_user(app, &user);
                    let has_opt_outs = is_out || !categories.is_empty();
                    return Ok(admin::EraseUserResponse {
                        deleted_devices: deleted_devices + changed,
                        has_opt_outs,
                    });
                }
                other => return Err(status::unexpected(&other)),
            }
        }
    }

    pub(super) async fn export(
        &self,
        caller: &Caller,
        asked: admin::ExportUserRequest,
    ) -> Result<admin::UserExport, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let user = read_user(asked.user.clone())?;
        self.require(Feature::UserRecords)?;
        self.linearize().await?;
        let place = asked.after.split_once('-').and_then(|(part, number)| Some((part, number.parse().ok()?)));
        match place {
            None if asked.after.is_empty() => {
                self.record(caller.routine("user.export", name, "")).await?;
                let first = self.first_page(name, app, &user).await?;
                self.read_long(move |tables| with_pushes(tables, app, user, None, first)).await
            }
            Some(("pushes", before)) => {
                self.read_long(move |tables| {
                    with_pushes(tables, app, user, Some(PushId(before)), Default::default())
                })
                .await
            }
            Some(("events", after)) => self.read_long(move |tables| events(tables, app, &user, after)).await,
            _ => Err(wrong(Reason::FieldInvalid, "after", "pass `next` of the previous page")),
        }
    }

    async fn first_page(&self, name: &str, app: AppId, user: &str) -> Result<admin::UserExport, Status> {
        let numbers: TerminalSet = self.tables.devices_of(app, user).iter().take(DEVICES_MAX).collect();
        let last_seen = self.tables.last_seen(&numbers, self.group().now_ms());
        let owed = self.owed(numbers.clone()).await?;
        let mut devices = Vec::new();
        for record in numbers.iter().filter_map(|no| self.tables.terminal_by_no(no)).collect::<Vec<_>>() {
            devices.push(self.describe(name, app, record, &last_seen, &owed).await);
        }
        let (opted_out, categories) = self.tables.opt_outs_of_user(app, user);
        Ok(admin::UserExport {
            record: Some(self.describe_user(app, user.to_owned())),
            devices,
            opted_out,
            opted_out_categories: categories.into_iter().collect(),
            ..Default::default()
        })
    }
}

fn with_pushes(
    tables: &Tables,
    app: AppId,
    user: String,
    before: Option<PushId>,
    mut page: admin::UserExport,
) -> admin::UserExport {
    let query = PushQuery { app, user: Some(user), before, ..PushQuery::default() };
    let found = tables.find_pushes(&query, PUSHES_MAX, |_, _| true);
    let (mut next, mut len) = (found.next.map(|(push, _)| push), 0);
    for FoundPush { id, record, state, device, .. } in found.pushes {
        let edition = device.and_then(|no| tables.edition(id, no)).map(|edition| edition.message.payload);
        let payload = edition.or_else(|| Some(tables.push(id)?.message.payload.clone())).unwrap_or_default();
        len += payload.len();
        page.pushes.push(admin::ExportedPush {
            push: id.0,
            accepted_at_ms: tables.true_ms(record.accepted_at_ms),
            state: state.map(|state| state.name().to_owned()).unwrap_or_default(),
            opened: device.is_some_and(|no| tables.reported_by(id, no).contains(&AppReceipt::Opened)),
            topic: record.message.topic.clone(),
            payload: payload.to_vec(),
            category: tables.category(id).unwrap_or_default(),
            labels: record.labels.0.into_iter().map(|label| (label.key, label.value)).collect(),
        });
        if len >= PAYLOADS_LEN_MAX {
            next = Some(id);
            break;
        }
    }
    let (begin, end) = (tables.events_begin(app).index(), tables.events_end(app).index());
    page.next = match next {
        Some(push) => format!("pushes-{}", push.0),
        None if begin < end => format!("events-{begin}"),
        None => String::new(),
    };
    page
}

fn events(tables: &Tables, app: AppId, user: &str, after: u64) -> admin::UserExport {
    let numbers: Vec<_> = tables.devices_of(app, user).iter().take(DEVICES_MAX).collect();
    let ids = numbers.iter().zip(tables.terminal_ids(&numbers));
    let ids: BTreeMap<_, _> =
        ids.filter_map(|(no, id)| Some((id?, tables.last_event_of_former_user(*no)))).collect();
    let page = tables.events(StreamCursor::events(app, after), EVENTS);
    let own = page
        .events
        .into_iter()
        .filter(|(id, event)| ids.get(&event.terminal).is_some_and(|former| id > former));
    admin::UserExport {
        events: own
            .map(|(id, event)| outbound::events::to_proto(id, tables.true_ms(event.at_ms), event))
            .collect(),
        next: if page.has_more && !ids.is_empty() { format!("events-{}", page.upto) } else { String::new() },
        ..Default::default()
    }
}
