//! The growth cases of the commands whose cost depends on the stored data. Each lasts until the last step is done.

use std::net::TcpListener;

use anyhow::{Result, ensure};
use jiff::{SignedDuration, Timestamp};

use super::site::{Cost, Site, receive, subscribe};
use crate::terminal::connection::{Connection, Incoming, Login};

const TO_ALL: &str = r#""to": "all""#;
/// Has `subscribers` print a line that contains the filter of each subscription.
const LIST_SUBSCRIPTIONS: &str = "subscribers --limit 1";

/// Returns the last of the pending pushes.
async fn users_with_backlogs(site: &mut Site, terminals: u32) -> Result<String> {
    site.command("app update grows --alias-change logout").await?;
    site.register_users(terminals, |n| format!("old-{n}")).await?;
    let last = site.push(100, TO_ALL).await?;
    site.restart().await.map(|()| last)
}

pub(super) async fn change_users(site: &mut Site, terminals: u32) -> Result<Cost> {
    let last = users_with_backlogs(site, terminals).await?;
    site.measure(async {
        site.register_users(terminals, |n| format!("new-{n}")).await?;
        site.wait_pending(&last, 0).await
    })
    .await
}

pub(super) async fn delete_terminals(site: &mut Site, terminals: u32) -> Result<Cost> {
    let last = users_with_backlogs(site, terminals).await?;
    site.measure(async {
        site.command("terminal delete --where all --yes").await?;
        site.wait_pending(&last, 0).await
    })
    .await
}

/// The subscribers are in groups of 50, so that each has a row for each of its pushes.
pub(super) async fn drop_stalled(site: &mut Site, subscribers: u32) -> Result<Cost> {
    let groups = subscribers / 50;
    site.register(subscribers, groups).await?;
    let connections = site.subscribers(subscribers, &["a".to_owned()]).await?;
    let mut last = Vec::new();
    for group in 0..groups {
        last.push(site.push(1_000, &format!(r#""to": "topic and tag:part={group}""#)).await?);
    }
    site.file_recent_pushes(subscribers * 1_000).await?;
    site.measure(async {
        drop(connections);
        for push in &last {
            site.wait_pending(push, 0).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn end_shares(site: &mut Site, backlog: u32) -> Result<Cost> {
    const SHARES: u32 = 10;
    let filters: Vec<_> = (0..SHARES).map(|n| format!("$share/{n}/a")).collect();
    let member = site.subscribers(1, &filters).await?;
    let last = site.push(backlog, r#""to": "topic""#).await?;
    site.wait_pending(&last, SHARES.into()).await?;
    site.file_recent_pushes(SHARES * backlog).await?;
    site.measure(async {
        drop(member);
        site.wait_pending(&last, 0).await
    })
    .await
}

pub(super) async fn remind_and_recall(site: &mut Site, pushes: u32) -> Result<Cost> {
    site.register(pushes, 7).await?;
    let last = site.push(pushes, r#""to": "terminal:t{i}", "labels": {"campaign": "sale"}"#).await?;
    site.restart().await?;
    site.measure(async {
        let reminder = site.push(1, r#""to": "pending:campaign=sale""#).await?;
        site.wait_pending(&reminder, pushes.into()).await?;
        site.command("cancel --label campaign=sale").await?;
        site.wait_pending(&last, 0).await
    })
    .await
}

pub(super) async fn end_large_session(site: &mut Site, subscriptions: u32) -> Result<Cost> {
    site.command("app update grows --subscriptions 100000").await?;
    let filters: Vec<_> = (0..subscriptions).map(|n| format!("filter/{n}")).collect();
    let connection = site.subscribers(1, &filters).await?;
    site.wait_idle().await?;
    site.measure(async {
        drop(connection);
        site.wait_without(LIST_SUBSCRIPTIONS, "filter/").await
    })
    .await
}

pub(super) async fn resume_large_session(site: &mut Site, subscriptions: u32) -> Result<Cost> {
    site.command("app update grows --subscriptions 100000").await?;
    let filters: Vec<_> = (0..subscriptions).map(|n| format!("filter/{n}")).collect();
    subscribe(&mut site.connect(1, true).await?, &filters).await?;
    site.restart().await?;
    site.measure(async { site.connect(1, true).await.map(drop) }).await
}

pub(super) async fn expire_sessions(site: &mut Site, sessions: u32) -> Result<Cost> {
    let with_will = |login: Login| Connection::v5(&login).with_expiring_will(&format!("gone/{}", login.id));
    let mut connections = site.connect_with(sessions, with_will).await?;
    subscribe(&mut connections, &["filter/all".to_owned()]).await?;
    site.wait_idle().await?;
    site.measure(async {
        drop(connections);
        site.wait_without(LIST_SUBSCRIPTIONS, "filter/").await
    })
    .await
}

/// The webhook never responds.
pub(super) async fn hand_over(site: &mut Site, terminals: u32) -> Result<Cost> {
    let webhook = TcpListener::bind("127.0.0.1:0")?;
    site.command(&format!("webhook set --fallback http://{}/", webhook.local_addr()?)).await?;
    site.register(terminals, 7).await?;
    site.restart().await?;
    site.measure(async {
        let push = site.push(1, &format!(r#"{TO_ALL}, "fallback_after": "1s""#)).await?;
        site.wait_status(&push, |status| status["fallback"]["handed_over"] == terminals).await
    })
    .await
}

pub(super) async fn lose_edge(site: &mut Site, sessions: u32) -> Result<Cost> {
    let _connections = site.subscribers(sessions, &["filter/all".to_owned()]).await?;
    site.kill_edge().await?;
    site.measure(site.wait_without(LIST_SUBSCRIPTIONS, "filter/")).await
}

pub(super) async fn push_to_users(site: &mut Site, terminals: u32) -> Result<Cost> {
    // Neighbours share a user and are in different parts, so two in seven are selected.
    site.register_users(terminals, |n| format!("user-{}", n / 2)).await?;
    site.restart().await?;
    site.measure(async {
        let to_users = r#""to": "users(tag:part=0)""#;
        let at_once = site.push(1, to_users).await?;
        let at = Timestamp::now() + SignedDuration::from_secs(2);
        let late = site.push(1, &format!(r#"{to_users}, "at": "{at}", "late_audience": true"#)).await?;
        let selected = 2 * u64::from(terminals.div_ceil(7));
        site.wait_pending(&at_once, selected).await?;
        site.wait_pending(&late, selected).await
    })
    .await
}

pub(super) async fn push_to_names(site: &mut Site, names: u32) -> Result<Cost> {
    site.register(names, 7).await?;
    site.restart().await?;
    let ids: Vec<_> = (0..names).map(|n| format!("t{n}")).collect();
    site.measure(async { site.push(1, &format!(r#""to": "terminal:{}""#, ids.join(","))).await.map(drop) })
        .await
}

pub(super) async fn opt_out_and_in(site: &mut Site, terminals: u32) -> Result<Cost> {
    site.register_users(terminals, |_| "shared".to_owned()).await?;
    site.restart().await?;
    site.measure(async {
        site.command("opt-out add --alias shared --category news").await?;
        site.command("opt-out remove --alias shared --category news").await.map(drop)
    })
    .await
}

pub(super) async fn withdraw(site: &mut Site, terminals: u32) -> Result<Cost> {
    let replaceable = format!(r#"{TO_ALL}, "collapse_key": "score""#);
    site.register(terminals, 7).await?;
    let (recalled, replaced) = (site.push(1, TO_ALL).await?, site.push(1, &replaceable).await?);
    site.restart().await?;
    site.measure(async {
        site.command(&format!("cancel {recalled}")).await?;
        site.push(1, &replaceable).await?;
        let expired = site.push(20, &format!(r#"{TO_ALL}, "ttl": "1s""#)).await?;
        for push in [&recalled, &replaced, &expired] {
            site.wait_pending(push, 0).await?;
        }
        Ok(())
    })
    .await
}

/// The time has passed in the zones east of UTC, has just come in UTC, and does not come in the others.
pub(super) async fn push_at_local_time(site: &mut Site, terminals: u32) -> Result<Cost> {
    site.register_in_zones(terminals).await?;
    site.restart().await?;
    site.measure(async {
        let at = (Timestamp::now() + SignedDuration::from_secs(2)).strftime("%FT%T");
        let push = site.push(1, &format!(r#"{TO_ALL}, "at_local": "{at}", "ttl": "3s""#)).await?;
        site.wait_pending(&push, u64::from(terminals) / 25 * 12).await
    })
    .await
}

/// The subscribers read nothing meanwhile.
pub(super) async fn burst(site: &mut Site, subscribers: u32) -> Result<Cost> {
    let _connections = site.subscribers(subscribers, &["a".to_owned()]).await?;
    site.measure(async {
        let last = site.push(1_000, r#""to": "topic""#).await?;
        site.wait_pending(&last, subscribers.into()).await
    })
    .await
}

pub(super) async fn recall_recorded(site: &mut Site, sessions: u32) -> Result<Cost> {
    site.register(sessions, 7).await?;
    let connections = site.connect(sessions, true).await?;
    let push = site.push(1, TO_ALL).await?;
    for mut connection in connections {
        while !matches!(connection.next().await?, Incoming::Message { .. }) {}
    }
    site.restart().await?;
    let cost = site.measure(async {
        site.command(&format!("cancel {push}")).await?;
        site.wait_pending(&push, 0).await
    });
    let cost = cost.await?;
    let status = site.json(&format!("status {push}")).await?;
    ensure!(status["sent"] == sessions, "the recalled push has {status}");
    Ok(cost)
}

pub(super) async fn acknowledge_enough(site: &mut Site, users: u32) -> Result<Cost> {
    site.register_users(10 * users, |n| format!("user-{}", n % users)).await?;
    let mut connections = site.connect(users, false).await?;
    let push = site.push(1, &format!(r#"{TO_ALL}, "enough": "delivered""#)).await?;
    site.measure(async {
        for connection in &mut connections {
            receive(connection).await?;
            // This sends the acknowledgement.
            connection.next().await?;
        }
        site.wait_pending(&push, 0).await
    })
    .await
}

pub(super) async fn release_waiting(site: &mut Site, users: u32) -> Result<Cost> {
    let last = site.push(users, r#""to": "alias:user-{i}", "wait_for_device": true"#).await?;
    site.restart().await?;
    site.measure(async {
        site.register_users(users, |n| format!("user-{n}")).await?;
        site.wait_pending(&last, 1).await
    })
    .await
}

/// The deletion waits for the index that the rise builds.
pub(super) async fn raise(site: &mut Site, pushes: u32) -> Result<Cost> {
    site.register(100, 7).await?;
    let last = site.push(pushes, TO_ALL).await?;
    site.restart().await?;
    site.measure(async {
        site.wait_raised().await?;
        site.command("terminal delete t0").await?;
        site.wait_pending(&last, 99).await
    })
    .await
}

pub(super) async fn delete_quiet_app(site: &mut Site, other_pushes: u32) -> Result<Cost> {
    const PUSH: &str = "push --app quiet --to all --topic a";
    site.register(1_000, 7).await?;
    site.command("app create quiet").await?;
    site.command(PUSH).await?;
    site.push(other_pushes, r#""to": "terminal:t{n}""#).await?;
    site.command(PUSH).await?;
    site.restart().await?;
    site.measure(async {
        site.command("pushes --app quiet").await?;
        site.delete_app("quiet").await
    })
    .await
}

/// Registers two devices for each user, and leaves a push pending for each.
async fn users_with_pushes(site: &mut Site, users: u32) -> Result<()> {
    site.register_users(2 * users, |n| format!("user-{}", n / 2)).await?;
    site.push(users, r#""to": "alias:user-{i}""#).await?;
    site.restart().await
}

async fn erase_and_sweep(site: &Site) -> Result<()> {
    site.command("user erase user-0").await?;
    site.wait_logged("erased users are removed").await
}

/// The first sweep is over before this begins, and the next is hours away.
pub(super) async fn erase(site: &mut Site, users: u32) -> Result<Cost> {
    const ERASED: u32 = 500;
    users_with_pushes(site, users + ERASED).await?;
    erase_and_sweep(site).await?;
    site.restart().await?;
    let names: Vec<_> = (1..=ERASED).map(|n| format!("user-{}", n * (users / ERASED))).collect();
    site.measure(async { site.command(&format!("user erase {}", names.join(" "))).await.map(drop) }).await
}

pub(super) async fn sweep(site: &mut Site, users: u32) -> Result<Cost> {
    users_with_pushes(site, users).await?;
    site.measure(erase_and_sweep(site)).await
}
