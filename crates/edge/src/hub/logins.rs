//! Applies the login policy that the leader sends, and forwards the login worker's requests to the leader.

use std::{collections::HashMap, sync::Arc};

use cluster_proto::{
    AppId, Feature,
    link::{RefuseReason, SessionReplyBody, SessionRequestBody},
    login::{LoginAnswer, LoginAsk, Logins, OptionsByStep},
};
use fabric_core::link::SessionAnswer;
use tokio::sync::oneshot;

use super::{context::Context, link::Link};
use crate::{logins::Question, messages::ToShard};

/// The login state of one connection to the leader. It is reset when the link is lost.
#[derive(Debug, Default)]
pub(super) struct LoginAsks {
    /// The reply channels of the unanswered requests, by request number.
    under_way: HashMap<u64, oneshot::Sender<Result<LoginAnswer, RefuseReason>>>,
    /// Whether the leader has sent a policy.
    has_policy: bool,
    /// Whether the leader has sent `HasSignOuts`. Login requests are sent only if this or `has_policy` is
    /// set.
    has_sign_outs: bool,
    /// The options from a `StepOptions` frame, kept for the `Logins` frame that follows it.
    pub(super) options: OptionsByStep,
}

impl LoginAsks {
    /// Applies the policy of a `Logins` control frame, with the options of any `StepOptions` frame before it.
    pub(super) fn handle_policy(&mut self, cx: &mut Context, logins: Logins, apps: Vec<(AppId, String)>) {
        let options = std::mem::take(&mut self.options);
        self.changed(cx, (logins, options), apps);
    }

    pub(super) fn changed(
        &mut self,
        cx: &mut Context,
        (logins, options): (Logins, OptionsByStep),
        apps: Vec<(AppId, String)>,
    ) {
        self.has_policy = true;
        cx.shared.set_apps(apps.clone());
        apply(cx, logins, &options, apps);
    }

    pub(super) fn handle_sign_outs(&mut self, cx: &Context) {
        self.has_sign_outs = true;
        cx.shared.logins.set_has_sign_outs(true);
    }

    /// Handles the arrival of the credential keys. On a new link, the leader sends any login policy before them. So if
    /// no policy has arrived, the edge applies an empty one.
    pub(super) fn handle_keys(&self, cx: &mut Context) {
        cx.shared.logins.set_has_sign_outs(self.has_sign_outs);
        if !self.has_policy {
            apply(cx, Logins::default(), &OptionsByStep::default(), Vec::new());
            cx.shared.logins.follow_voided(0);
        }
    }

    pub(super) fn ask(&mut self, link: &mut Link, Question { ask, answer }: Question) {
        let Some(level) = link.level() else { return };
        if !level.has(Feature::LoginOptions) && matches!(ask, LoginAsk::KnownElsewhere(..)) {
            let _ = answer.send(Ok(LoginAnswer::KnownElsewhere(false)));
        } else if (self.has_policy || self.has_sign_outs)
            && let Some(request) = link.machine.request(SessionRequestBody::Login(Box::new(ask.at(level))))
        {
            self.under_way.insert(request, answer);
        }
    }

    /// Handles the response to a login request. Returns `answer` if it belongs to another kind of request.
    pub(super) fn answered(&mut self, request: u64, answer: SessionAnswer) -> Option<SessionAnswer> {
        let Some(requester) = self.under_way.remove(&request) else { return Some(answer) };
        // The login may have timed out.
        let _ = requester.send(match answer {
            SessionAnswer::Reply(SessionReplyBody::Login(answer)) => Ok(*answer),
            SessionAnswer::Reply(SessionReplyBody::Refused(reason)) => Err(reason),
            _ => Err(RefuseReason::Unavailable),
        });
        None
    }
}

fn apply(cx: &mut Context, logins: Logins, options: &OptionsByStep, apps: Vec<(AppId, String)>) {
    if let Some(apps_with_new_rules) = cx.shared.logins.follow(logins, options, apps).map(Arc::new) {
        cx.ports.push_all(|| ToShard::LoginsChanged(Arc::clone(&apps_with_new_rules)));
    }
}

/// Makes the shards close the connections of changed or removed users, before they handle any later delivery.
pub(super) fn void_users(cx: &mut Context, serials: Vec<u64>) {
    let serials = Arc::new(serials.into_iter().collect());
    cx.ports.push_all(|| ToShard::UsersVoided(Some(Arc::clone(&serials))));
}
