//! Sends the plan of an import to the cluster. Every call is idempotent, so repeating a failed import continues it.

use std::collections::{HashMap, HashSet};

use api::reason::Reason;
use cluster_grpc::admin;
use cluster_proto::{Audience, Feature, limits::OWED_PER_TERMINAL_MAX};
use prost::Message;
use sha2::{Digest as _, Sha256};
use tonic::{Code, Response};

use super::{
    Count, Report,
    plan::{Plan, as_request},
};
use crate::cli::{
    Failure,
    client::{self, Client, level, refused, rpc},
    commands::audiences::to_audience,
    output::progress::{Progress, Unit},
};

/// The maximum number of items that the cluster accepts in one call.
const ITEMS_MAX: usize = 1_000;
/// The target size of one call in bytes. A larger item gets a call of its own.
const LEN: usize = 512 * 1024;

/// Returns the ids of the terminals in an audience.
pub(super) async fn ids(meant: &Audience, client: &mut Client) -> Result<HashSet<String>, Failure> {
    let request = admin::ListTerminalsRequest {
        app: client.app.clone(),
        audience: Some(to_audience(meant)),
        ..Default::default()
    };
    let mut stream = client.call(request, rpc!(terminals.list)).await?;
    let mut ids = HashSet::new();
    while let Some(page) = stream.message().await.map_err(|status| refused(&status))? {
        ids.extend(page.terminals.into_iter().map(|terminal| terminal.id));
    }
    Ok(ids)
}

/// The client ids that this cluster's bridges have at other brokers. `None` for the administrator of one app.
pub(super) async fn bridge_ids(client: &mut Client) -> Result<Option<HashSet<String>>, Failure> {
    let list = |channel, request| async move {
        match client::bridges(channel).list(request).await {
            Err(status) if status.code() == Code::PermissionDenied => Ok(Response::new(None)),
            listed => listed.map(|listed| listed.map(Some)),
        }
    };
    let listed = client.call(admin::ListBridgesRequest {}, rpc!(bridges.list, list)).await?;
    Ok(listed.map(|it| it.bridges.into_iter().filter_map(|status| Some(status.bridge?.client_id)).collect()))
}

pub(super) async fn send(
    plan: Plan,
    dry_run: bool,
    progress: &Progress,
    client: &mut Client,
) -> Result<Report, Failure> {
    let Plan { access, retained, terminals, mut queued, left_out, now_s, sessions: options, .. } = plan;
    let mut report = Report { dry_run, left_out, ..Report::default() };
    progress.step("users and rules");
    check_queues(&queued, client).await?;
    if !access.rules.is_empty() {
        // Before the rules, so that these disconnect nobody.
        drop_denied_publishes(&mut report, client).await?;
    }
    access.send(&mut report, client).await?;
    let sessions = terminals.iter().filter(|terminal| terminal.session_expiry_s > 0).count();
    let found = [terminals.len(), sessions, retained.len()];
    progress.step("terminals and retained messages");
    let sent = progress.counter(Some((terminals.len() + retained.len()) as u64), Unit::Items("items"));
    let asked = admin::ImportRequest {
        app: client.app.clone(),
        dry_run,
        resubscribe: options.resubscribe,
        ..Default::default()
    };
    let requests = calls(terminals).map(|terminals| admin::ImportRequest { terminals, ..asked.clone() });
    let mut taken = [0; 3];
    let mut moved = HashSet::new();
    let mut of_others = Vec::new();
    let mut closed = 0;
    for request in
        requests.chain(calls(retained).map(|retained| admin::ImportRequest { retained, ..asked.clone() }))
    {
        let len = request.terminals.len() + request.retained.len();
        let answer = client.call(request, rpc!(apps.import)).await?;
        sent.add(len);
        taken = [taken[0] + answer.registered, taken[1] + answer.sessions, taken[2] + answer.retained];
        moved.extend(answer.moved);
        of_others.extend(answer.other_owner);
        closed += answer.closed_to_users;
    }
    [report.terminals, report.sessions, report.retained] =
        [0, 1, 2].map(|part| Count::new(found[part], taken[part]));
    report.left_out.extend(not_taken(moved.len(), &of_others, closed));
    moved.extend(of_others);
    queued.retain(|(id, _)| !moved.contains(id));
    report.queued = Count::new(queued.iter().map(|(_, messages)| messages.len()).sum(), 0);
    if report.queued.found > 0 {
        let app = client.app.clone();
        let pushes = queued.iter().flat_map(|(id, messages)| pushes(&app, id, messages, now_s));
        let pushes = pushes.map(|push| if options.unchecked_queues { push } else { to_subscriber(push) });
        progress.step("queues");
        let sent = progress.counter(Some(report.queued.found), Unit::Items("messages"));
        let pushes = pushes.inspect(|_| sent.add(1));
        report.queued.taken = if dry_run { None } else { Some(push_all(pushes, client).await?) };
    }
    Ok(report)
}

/// mosquitto and EMQX keep the connection of a device that publishes what their rules deny, and devices rely on that.
async fn drop_denied_publishes(report: &mut Report, client: &mut Client) -> Result<(), Failure> {
    if !level::has(Feature::DeniedPublish, client).await? {
        let sentence = "A device that publishes to a denied topic is disconnected. Once every control node has 0.3.0, \
                        run `carillon app update NAME --denied-publish drop`.";
        report.left_out.push(sentence.to_owned());
        return Ok(());
    }
    let app = client.app.clone();
    let dry_run = report.dry_run;
    let request = admin::ImportRequest { app, dry_run, drop_denied_publishes: true, ..Default::default() };
    client.call(request, rpc!(apps.import)).await?;
    report.denied_publish = Some("drop");
    Ok(())
}

/// Sentences about the terminals that have moved, that another user owns, and that are closed to users.
fn not_taken(moved: usize, of_others: &[String], closed: u64) -> impl Iterator<Item = String> + use<> {
    let moved =
        (moved > 0).then(|| format!("Terminals that have already moved here are left unchanged: {moved}."));
    let of_others = of_others.first().map(|id| {
        format!(
            "Terminals that another user owns here are left out with their queues: {}, such as {id:?}. \
             Run `carillon terminal owner ID --release`, and import again.",
            of_others.len()
        )
    });
    let closed = (closed > 0).then(|| {
        format!(
            "Terminals that have a credential here, or have proven their id, refuse their old user: {closed}. \
             To admit that user, and every other, run `carillon terminal owner ID --shared`."
        )
    });
    [moved, of_others, closed].into_iter().flatten()
}

/// Fails if a queue is longer than the cluster's limit per terminal, because the excess would be dropped.
async fn check_queues<T>(queued: &[(String, Vec<T>)], client: &mut Client) -> Result<(), Failure> {
    let Some((id, longest)) = queued.iter().max_by_key(|(_, messages)| messages.len()) else { return Ok(()) };
    // The administrator of a single app cannot read the cluster settings.
    let settings = client.call(admin::GetSettingsRequest {}, rpc!(cluster.get_settings)).await.ok();
    let most =
        settings.and_then(|settings| settings.owed_per_terminal_max).unwrap_or(OWED_PER_TERMINAL_MAX as u64);
    if longest.len() as u64 > most {
        return Err(Failure::Refused(format!(
            "{} messages are queued for {id:?}, but the limit per terminal is {most}: raise it with `carillon \
             cluster settings --owed-per-terminal-max`, or exclude the terminal with --where",
            longest.len()
        )));
    }
    Ok(())
}

/// Converts a session's queue to pushes whose idempotency keys stay the same in a later file. A key is made of the
/// content, the broker's number of the message, and how often both came before. Without that number, a new message
/// would count as a duplicate of an equal one that has left the queue.
fn pushes(
    app: &str,
    id: &str,
    messages: &[std::sync::Arc<import::Message>],
    now_s: u64,
) -> Vec<admin::PushRequest> {
    let mut said = HashMap::<_, u32>::new();
    let push = |message: &std::sync::Arc<import::Message>| {
        let admin::ImportedMessage { topic, payload, qos, ttl_ms, properties } = as_request(message, now_s);
        let of = Some(admin::audience::Of::Terminals(admin::TerminalList { ids: vec![id.to_owned()] }));
        let audience = Some(admin::Audience { of });
        let push = admin::PushRequest {
            audience,
            topic,
            payload,
            qos: qos.max(1),
            properties,
            ..Default::default()
        };
        let number = message.stored_as.as_ref().map_or(&[][..], |number| number);
        let digest = Sha256::new_with_prefix(push.encode_to_vec()).chain_update(number).finalize();
        let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        let times = said.entry(digest.clone()).and_modify(|times| *times += 1).or_default();
        let idempotency_key = format!("import-{digest}-{times}");
        admin::PushRequest {
            app: app.to_owned(),
            ttl_ms,
            idempotency_key,
            ignore_opt_out: true,
            published: true,
            ..push
        }
    };
    messages.iter().map(push).collect()
}

/// The same push, owed to the session of its terminal. The rules are then checked when it is delivered.
fn to_subscriber(push: admin::PushRequest) -> admin::PushRequest {
    let subscribers = admin::Audience { of: Some(admin::audience::Of::Topic(admin::Subscribers {})) };
    let members = push.audience.into_iter().chain([subscribers]).collect();
    let audience = Some(admin::Audience { of: Some(admin::audience::Of::And(admin::And { members })) });
    admin::PushRequest { audience, ..push }
}

/// Sends the pushes, and returns how many were new.
async fn push_all(
    pushes: impl Iterator<Item = admin::PushRequest>,
    client: &mut Client,
) -> Result<u64, Failure> {
    let mut new = 0;
    for requests in calls(pushes) {
        for result in
            client.call(admin::PushBatchRequest { requests }, rpc!(pushes.push_batch)).await?.results
        {
            match result.response {
                Some(answer) => new += u64::from(!answer.repeated),
                // An earlier import sent this message with a longer time to live.
                None if result.reason == Reason::IdempotencyKeyReused.name() => {}
                None => {
                    let why = format!(
                        "a queued message was refused: {}; repeat the command to continue from that message",
                        result.message
                    );
                    return Err(Failure::Refused(why));
                }
            }
        }
    }
    Ok(new)
}

/// Groups items into batches that each fit into one call.
fn calls<T: Message>(items: impl IntoIterator<Item = T>) -> impl Iterator<Item = Vec<T>> {
    let mut items = items.into_iter().peekable();
    std::iter::from_fn(move || {
        let mut call = vec![items.next()?];
        let mut len = call[0].encoded_len();
        while let Some(item) = items.next_if(|item| call.len() < ITEMS_MAX && len + item.encoded_len() <= LEN)
        {
            len += item.encoded_len();
            call.push(item);
        }
        Some(call)
    })
}
