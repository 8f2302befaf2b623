//! Generates the commands for wakes and inboxes, cycling through their kinds, and applies single ones to a [`Store`].

use cluster_proto::{
    AppId, Audience, PushId, PushKind, TerminalNo, TerminalSet,
    command::{AcceptOption, AcceptPush, CommandBody, NewTerminal, Pace, PushOptions, ReleasePlan},
    login::Secret,
    wake::{
        Address, Attempt, AttemptResult, Click, Device, DeviceImport, Form, InboxAccess, InboxReport, Mark,
        NativeApp, Registrant, Service, ServiceRow, Target, WakeChange, WakeOptions, WakePause,
    },
};

use super::{
    id, message,
    store::{Store, accept, set},
};
use crate::{Applied, Tables};

pub(super) fn change(tables: &Tables, turn: u64) -> CommandBody {
    let (app, round) = (AppId::DEFAULT, turn / 13);
    let jobs: Vec<_> = tables.wake_jobs(app, PushId(0), 1_000).iter().map(|job| job.id).collect();
    let job = jobs.last().copied().unwrap_or(PushId(1));
    let no = TerminalNo(1 + round as u32 % 5);
    let access = InboxAccess { no, secret_hash: [7; 32] };
    let version = tables.wake_addresses(app, [no]).first().map_or(0, |(_, row)| row.version);
    let attempt = Attempt { no, address: version, account: 1 };
    CommandBody::Wake(match turn % 13 {
        0 => WakeChange::SetService(
            app,
            ServiceRow { service: Service::Fcm, details: Vec::new(), credentials: Secret(vec![1]) },
        ),
        1 => {
            let address =
                Some(Box::new(Address { target: Target::FcmToken((round % 2).to_string()), key: None }));
            WakeChange::SetAddress {
                app,
                no,
                by: Registrant::BackEnd,
                signed_by: None,
                address,
                secret_hash: Some(access.secret_hash),
            }
        }
        2 => {
            let audience = if round.is_multiple_of(2) {
                Audience::All
            } else {
                Audience::Terminals((0..6).map(id).collect())
            };
            let options = WakeOptions { form: Form::Sealed, grace_ms: 5, placeholder: String::new() };
            return CommandBody::accept_push(
                accept(message(PushKind::Identity, "a", None), audience),
                vec![AcceptOption::Wake(options)],
            );
        }
        3 | 6 => WakeChange::Claim { job, with_message: set((0..100).step_by(2)), with_signal: set([1, 3]) },
        4 => WakeChange::Fetch(access, vec![job]),
        5 => WakeChange::Record(
            job,
            vec![
                AttemptResult::Marked(Mark::Woken, set([1, 2])),
                AttemptResult::AcceptedBy(Service::Fcm, set([1, 2])),
                AttemptResult::Unclaimed(set([4])),
                AttemptResult::Rejected(attempt),
                AttemptResult::BackOff(attempt, turn),
            ],
        ),
        7 => WakeChange::Report(
            access,
            InboxReport { delivered: vec![job], displayed: jobs, opened: Vec::new() },
        ),
        8 => WakeChange::Record(job, vec![AttemptResult::Gone(attempt)]),
        9 => WakeChange::Finish(app, jobs),
        10 => WakeChange::SetOrigins(app, vec![format!("https://{round}.example")]),
        11 => WakeChange::SetPauses(
            app,
            vec![WakePause { service: Service::Fcm, destination: "fcm".to_owned(), until_ms: turn }],
        ),
        _ => WakeChange::RemoveService(app, Service::Fcm),
    })
}

/// Returns a level 9 command about native addresses, buttons, wake webhooks or waking by default. Successive values of
/// `turn` cycle through the kinds.
pub(super) fn native(tables: &Tables, turn: u64) -> CommandBody {
    let (app, round) = (AppId::DEFAULT, turn / 5);
    let push = tables.wake_jobs(app, PushId(0), 1_000).last().map_or(PushId(1), |job| job.id);
    let no = TerminalNo(1 + round as u32 % 5);
    CommandBody::Wake(match turn % 5 {
        0 => {
            let address = Address { target: Target::Webhook(format!("vendor:{}", round % 3)), key: None };
            let is_unreachable = round % 4 == 3;
            let device = Device {
                terminal: NewTerminal { id: id(no.0 + 5), tags: None, alias: None },
                profile: Default::default(),
                address: (!is_unreachable).then(|| address.of_native(Some(NativeApp::Platform))),
                is_opted_out: round % 7 == 6,
                declined_categories: Vec::new(),
                is_unreachable,
                user_tag_keys: Vec::new(),
                record: None,
            };
            return CommandBody::ImportDevices(Box::new(DeviceImport {
                app,
                signed_by: None,
                restores_deleted: round % 2 == 0,
                devices: vec![device],
            }));
        }
        1 => WakeChange::Record(push, vec![AttemptResult::SentNatively(set([6, 8]))]),
        2 => WakeChange::Confirm(app, (6..12).map(|no| (push, TerminalNo(no))).collect()),
        3 => {
            let access = InboxAccess { no, secret_hash: [7; 32] };
            WakeChange::ReportClicks(access, InboxReport::default(), vec![Click { push, button: 1 }])
        }
        _ => WakeChange::SetDefault(app, round.is_multiple_of(2)),
    })
}

impl Store {
    pub fn wake(&mut self, change: WakeChange) -> Applied {
        self.apply(CommandBody::Wake(change))
    }

    pub fn set_address(&mut self, no: u32, token: &str, by: Registrant) -> Applied {
        let address = Some(Box::new(Address { target: Target::FcmToken(token.to_owned()), key: None }));
        self.wake(WakeChange::SetAddress {
            app: AppId::DEFAULT,
            no: TerminalNo(no),
            by,
            signed_by: (!matches!(by, Registrant::Inbox(_))).then(|| format!("key-{no}")),
            address,
            secret_hash: Some([no as u8; 32]),
        })
    }

    pub fn address_version(&self, no: u32) -> Option<u64> {
        self.tables.wake_addresses(AppId::DEFAULT, [TerminalNo(no)]).pop().map(|(_, row)| row.version)
    }

    pub fn waking_push(&mut self, pace: Option<Pace>) -> PushId {
        let release = pace.map(|pace| ReleasePlan { not_before_ms: 0, pace });
        let options = PushOptions { release, ..PushOptions::default() };
        let push = AcceptPush { options, ..accept(message(PushKind::Identity, "a", None), Audience::All) };
        let wake = WakeOptions { form: Form::Sealed, grace_ms: 5, placeholder: String::new() };
        match self.apply(CommandBody::accept_push(push, vec![AcceptOption::Wake(wake)])) {
            Applied::Accepted { push, .. } => push,
            other => panic!("{other:?}"),
        }
    }

    pub fn claim(&mut self, job: PushId, with_message: TerminalSet) -> Applied {
        self.wake(WakeChange::Claim { job, with_message, with_signal: set([]) })
    }

    pub fn record_wake(&mut self, job: PushId, result: AttemptResult) {
        self.wake(WakeChange::Record(job, vec![result]));
    }

    pub fn recall(&mut self, push: PushId) {
        self.apply(CommandBody::CancelPush { app: AppId::DEFAULT, push, in_flight: set([]) });
    }

    pub fn wake_job_ids(&self) -> Vec<PushId> {
        self.tables.wake_jobs(AppId::DEFAULT, PushId(0), 100).iter().map(|job| job.id).collect()
    }
}
