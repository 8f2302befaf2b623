//! Generates the commands for wakes and inboxes, whose kinds take turns.

use cluster_proto::{
    AppId, Audience, PushId, PushKind, TerminalNo,
    command::AcceptOption,
    login::Secret,
    wake::{
        Address, Attempt, AttemptResult, Form, InboxAccess, InboxReport, Mark, Registrant, Service,
        ServiceRow, Target, WakeChange, WakeOptions, WakePause,
    },
};
use raft_store::{CommandBody, Tables};

use super::{
    id, message,
    store::{accept, set},
};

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
