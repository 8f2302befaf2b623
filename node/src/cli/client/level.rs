//! Refuses options that a cluster would silently ignore because its upgrade is not finished.
//!
//! A node refuses the fields that it knows but that its cluster's level does not support yet. It ignores the fields of
//! later releases: a node of 0.1.0 would, for example, keep a push with `--ttl 0s` for offline terminals.

use std::cmp::Reverse;

use api::reason::{self, Reason};
use cluster_grpc::admin;
use cluster_proto::{Feature, Level};
use tonic::{Code, Response};

use super::{Client, rpc};
use crate::cli::{Failure, client};

/// Checks the cluster's level if one of these pushes depends on it.
pub(in crate::cli) async fn check_pushes(
    pushes: impl IntoIterator<Item = &admin::PushRequest>,
    client: &mut Client,
) -> Result<(), Failure> {
    use Feature::{
        Clicks, FallbackControl, NativeWakes, Profiles, Templates, UserPushOptions, WakeOptions, Wakes,
    };

    let pushes: Vec<_> = pushes.into_iter().collect();
    let fallbacks = || pushes.iter().flat_map(|push| &push.fallback);
    let notifications = || {
        let translated =
            pushes.iter().flat_map(|push| push.texts.values()).flat_map(|text| &text.notification);
        pushes.iter().filter_map(|push| push.notification.as_deref()).chain(translated)
    };
    let wakes = || pushes.iter().flat_map(|push| &push.wake);
    let releases = || pushes.iter().flat_map(|push| &push.release);
    let options = [
        (WakeOptions, "--no-wake", pushes.iter().any(|push| push.no_wake)),
        (Templates, "--template", pushes.iter().any(|push| push.template)),
        (Templates, "--variants", pushes.iter().any(|push| !push.variants.is_empty())),
        (NativeWakes, "--wake-override", wakes().any(|wake| wake.overrides.is_some())),
        (NativeWakes, "--badge", notifications().any(|it| it.badge.is_some())),
        (NativeWakes, "--sound", notifications().any(|it| !it.sound.is_empty())),
        (NativeWakes, "--channel", notifications().any(|it| !it.channel.is_empty())),
        (NativeWakes, "--thread", notifications().any(|it| !it.thread.is_empty())),
        (NativeWakes, "--interruption", notifications().any(|it| it.interruption != 0)),
        (Clicks, "--action", notifications().any(|it| !it.actions.is_empty())),
        (FallbackControl, "--fallback-unless displayed", fallbacks().any(|it| it.unless_displayed)),
        (NativeWakes, "--fallback-native", fallbacks().any(|it| it.include_native)),
        (Wakes, "--title", pushes.iter().any(|push| push.notification.is_some())),
        (UserPushOptions, "--wait-for-device", pushes.iter().any(|push| push.wait_for_device)),
        (UserPushOptions, "--enough", pushes.iter().any(|push| push.enough() != admin::Enough::Unspecified)),
        (Profiles, "--texts", pushes.iter().any(|push| !push.texts.is_empty())),
        (Profiles, "--at-local", releases().any(|plan| !plan.at_local.is_empty())),
        (UserPushOptions, "--category", pushes.iter().any(|push| !push.category.is_empty())),
        (Wakes, "--wake", pushes.iter().any(|push| push.wake.is_some())),
        (Wakes, "--fallback-after", pushes.iter().any(|push| push.fallback.is_some())),
    ];
    // A cluster that has the newest of the features has them all.
    let used = options.into_iter().filter(|(.., is_used)| *is_used);
    if let Some((feature, option, _)) = used.min_by_key(|(feature, ..)| Reverse(feature.level())) {
        require(feature, &[(option, true)], client).await?;
    }
    match pushes.into_iter().find_map(newer_option) {
        Some(option) => require(Feature::PushOptions, &[(option, true)], client).await,
        None => Ok(()),
    }
}

fn newer_option(push: &admin::PushRequest) -> Option<&'static str> {
    let pace = push.release.as_ref().and_then(|release| release.pace.as_ref());
    let options = [
        ("--ttl 0s", push.now_or_never),
        ("--label", !push.labels.is_empty()),
        ("--late-audience", push.late_audience),
        (
            "--count-offline",
            matches!(pace, Some(admin::release::Pace::Stages(stages)) if stages.count_offline),
        ),
    ];
    options.into_iter().find_map(|(option, is_used)| is_used.then_some(option))
}

/// Fails unless the cluster has reached the level of 0.2.0. A level never decreases.
///
/// The check is a dry run with a kind of audience that 0.1.0 lacks, because every token may make one and every node
/// forwards it to the leader, even an edge of 0.1.0.
async fn require_level_7(option: &str, client: &mut Client) -> Result<(), Failure> {
    let comparison =
        admin::TagComparison { key: "carillon".to_owned(), relation: "<".to_owned(), bound: "0".to_owned() };
    let audience = Some(admin::Audience { of: Some(admin::audience::Of::Compared(comparison)) });
    let request = admin::DryRunRequest { app: client.app.clone(), audience, ..Default::default() };
    let answer = client.call(request, rpc!(pushes.dry_run, |channel, request| async move {
        client::pushes(channel).dry_run(request).await.map_err(|status| {
            let too_old = [Reason::FieldMissing, Reason::UpgradeUnfinished].map(Reason::name);
            if !too_old.contains(&reason::info(&status).reason.as_str()) {
                return status;
            }
            Reason::UpgradeUnfinished.status(format!(
                "the upgrade of the cluster is not finished: {option} needs release {} or a later one on every control \
                 node, and nothing was done",
                Level::V0_2.version()
            ))
        })
    }));
    answer.await.map(drop)
}

/// Returns whether the cluster has a feature of level 8 or higher. Older nodes do not report their level.
pub(in crate::cli) async fn has(feature: Feature, client: &mut Client) -> Result<bool, Failure> {
    let ask = |channel, request| async move {
        match client::access(channel).caller(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(Default::default())),
            answer => answer,
        }
    };
    Ok(client.call(admin::CallerRequest {}, rpc!(access.caller, ask)).await?.level
        >= feature.level().number())
}

/// Fails if one of these options is used and the cluster lacks this feature.
pub(in crate::cli) async fn require(
    feature: Feature,
    options: &[(&str, bool)],
    client: &mut Client,
) -> Result<(), Failure> {
    match options.iter().find(|(_, is_used)| *is_used) {
        Some((option, _)) if feature.level() == Level::V0_2 => require_level_7(option, client).await,
        Some((option, _)) if !has(feature, client).await? => Err(client::refused(&Reason::UpgradeUnfinished.status(format!(
            "the upgrade of the cluster is not finished: {option} needs release {} or a later one on every control \
             node, and nothing was done; `carillon cluster status` names the nodes that are older or hold the level",
            feature.level().version()
        )))),
        _ => Ok(()),
    }
}
