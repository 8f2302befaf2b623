//! The login step that sends the client's credentials to the operator's HTTP server, like the HTTP authentication of
//! EMQX. Responses are cached.

use std::{sync::Arc, time::Duration};

use cluster_proto::login::LoginHook;
use health::Check;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use crate::{
    Attempt, Verdict, acl, certificate,
    claims::{Proof, refuse_override, time},
    digest_cache::{Digest, DigestCache},
    remote::Remote,
};

/// Answers that are remembered.
const ANSWERS_MAX: usize = 256 * 1024;
/// Apart from those: anybody can cause refusals.
const REFUSALS_MAX: usize = 16 * 1024;
/// Of an answer that is remembered.
const ANSWER_LEN_MAX: usize = 2 * 1024;
/// A no holds for no longer, so that a device which was just enrolled gets in.
const REFUSAL_HOLDS: Duration = Duration::from_secs(5);
/// A time that is so many times the present one in seconds is taken to be in milliseconds, as by EMQX.
const MILLISECONDS_FROM: u64 = 500;
/// A hook is probed once it has not been called for this long.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Without further calls, an older failure stays a warning: nothing shows whether the hook still fails.
const FAILURE_GROWS_FOR: Duration = Duration::from_secs(240);

#[derive(Debug)]
pub(crate) struct Hook {
    remote: Remote,
    headers: HeaderMap,
    timeout: Duration,
    holds: Duration,
    calls: Semaphore,
    /// Each until a time.
    answers: DigestCache<(Instant, StatusCode, Arc<[u8]>)>,
    refusals: DigestCache<(Instant, Verdict<Proof>)>,
    last_call: Mutex<Option<(Instant, Outcome)>>,
}

#[derive(Clone, Debug)]
enum Outcome {
    Decided,
    Unreachable(String),
    Failed(String),
}

impl Hook {
    pub(crate) fn new(hook: &LoginHook, trust: &str) -> Result<Self, String> {
        let mut headers = HeaderMap::new();
        for (name, value) in &hook.headers {
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(&value.0).ok());
            let (name, mut value) =
                header.ok_or("a header of the hook contains a character that HTTP does not allow")?;
            value.set_sensitive(true);
            headers.append(name, value);
        }
        let millis = |ms: u32| Duration::from_millis(ms.into());
        Ok(Self {
            remote: Remote::new(&hook.url, trust, hook.calls_max as usize)?,
            headers,
            timeout: millis(hook.timeout_ms),
            holds: millis(hook.cache_ms),
            calls: Semaphore::new(hook.calls_max as usize),
            answers: DigestCache::new(ANSWERS_MAX),
            refusals: DigestCache::new(REFUSALS_MAX),
            last_call: Mutex::default(),
        })
    }

    pub(crate) async fn check(&self, attempt: &Attempt, now_s: u64) -> Verdict<Proof> {
        let Some(mut question) = question(attempt) else {
            return Verdict::Pass(
                "the password is not UTF-8 text, so it cannot be sent to the hook".to_owned(),
            );
        };
        let key = Digest::of(&[question.to_string().as_bytes()]);
        let asked = Instant::now();
        if let Some((.., status, body)) = self.answers.get(None, key).filter(|(until, ..)| asked < *until) {
            return verdict(status, &body, now_s);
        }
        if let Some((_, refusal)) = self.refusals.get(None, key).filter(|(until, _)| asked < *until) {
            return refusal;
        }
        question["peerport"] = attempt.peer.port().to_string().into();
        let deadline = asked + self.timeout;
        let Ok(Ok(_turn)) = timeout_at(deadline, self.calls.acquire()).await else {
            return Verdict::Busy("the limit of concurrent calls to the hook is reached".to_owned());
        };
        let call = self.remote.call(&self.headers, Some(question.to_string().into()));
        let (status, body) = match timeout_at(deadline, call).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) if error.is_connect => {
                return self.fail(Outcome::Unreachable, unreachable(&error.why));
            }
            Ok(Err(error)) => return self.fail(Outcome::Failed, unreachable(&error.why)),
            Err(_) => {
                return self
                    .fail(Outcome::Failed, format!("the hook did not respond within {:?}", self.timeout));
            }
        };
        let verdict = verdict(status, &body, now_s);
        self.record(match &verdict {
            Verdict::Failed(why) | Verdict::Busy(why) => Outcome::Failed(why.clone()),
            _ => Outcome::Decided,
        });
        let until = asked + self.holds_for(&verdict, now_s);
        match verdict {
            _ if until == asked || body.len() > ANSWER_LEN_MAX => {}
            Verdict::Allow(_) => self.answers.put(None, key, (until, status, body[..].into())),
            _ => self.refusals.put(None, key, (until, verdict.clone())),
        }
        verdict
    }

    /// Judges the hook by its last call and, if it is idle, by a probe. A probe ends only a failure to connect.
    pub(crate) async fn report_health(&self, check: &Check, probes: bool) {
        let last = self.last_call.lock().clone();
        let is_probed = probes && last.as_ref().is_none_or(|(at, _)| at.elapsed() >= IDLE_AFTER);
        if is_probed && let Err(why) = self.remote.probe().await {
            return check.failed(unreachable(&why));
        }
        let (at, why) = match last {
            Some((at, Outcome::Failed(why))) => (at, why),
            Some((at, Outcome::Unreachable(why))) if !is_probed => (at, why),
            _ => return check.ok(),
        };
        match at.elapsed() < FAILURE_GROWS_FOR {
            true => check.failed(why),
            false => {
                check.failed_for(Duration::ZERO, format!("{why}, and no login has called the hook since"))
            }
        }
    }

    fn fail(&self, outcome: fn(String) -> Outcome, why: String) -> Verdict<Proof> {
        self.record(outcome(why.clone()));
        Verdict::Failed(why)
    }

    fn record(&self, outcome: Outcome) {
        *self.last_call.lock() = Some((Instant::now(), outcome));
    }

    fn holds_for(&self, verdict: &Verdict<Proof>, now_s: u64) -> Duration {
        self.holds.min(match verdict {
            Verdict::Allow(Proof { expires_at: Some(at_s), .. }) => {
                Duration::from_secs(at_s.saturating_sub(now_s + 1))
            }
            Verdict::Allow(_) => Duration::MAX,
            Verdict::Pass(_) | Verdict::Wrong(_) | Verdict::Deny(_) | Verdict::Expired(_) => REFUSAL_HOLDS,
            Verdict::Failed(_) | Verdict::Busy(_) => Duration::ZERO,
        })
    }
}

fn unreachable(why: &str) -> String {
    format!("the hook cannot be reached: {why}")
}

/// All that is sent but the port, which is another for each connection. What is missing is empty, as with EMQX.
fn question(attempt: &Attempt) -> Option<Value> {
    let certificate = attempt.certificates.first().and_then(certificate::proof).unwrap_or_default().claims;
    Some(json!({
        "clientid": attempt.client_id,
        "username": attempt.user.as_deref().unwrap_or_default(),
        "password": std::str::from_utf8(attempt.password.as_deref().unwrap_or_default()).ok()?,
        "peerhost": attempt.peer.ip().to_canonical().to_string(),
        "listener": attempt.listener.name(),
        "cert_common_name": certificate["cn"].as_str().unwrap_or_default(),
        "cert_subject": certificate["subject"].as_str().unwrap_or_default(),
    }))
}

/// A fault of the hook is no wrong password: devices that are told so may never try again.
pub(crate) fn verdict(status: StatusCode, body: &[u8], now_s: u64) -> Verdict<Proof> {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    match (status.as_u16(), answer["result"].as_str()) {
        (204, _) | (200, Some("allow")) => proof(&answer, now_s).map_or_else(Verdict::Deny, Verdict::Allow),
        (200, Some("deny")) => Verdict::Wrong("the hook responded with deny".to_owned()),
        (200, Some("ignore")) => Verdict::Pass("the hook responded with ignore".to_owned()),
        (200, _) => Verdict::Failed(
            "the hook's response is not JSON with a result of allow, deny or ignore".to_owned(),
        ),
        (429, _) => Verdict::Busy(format!("the hook responded with HTTP status {status}")),
        (400..500, _) => Verdict::Pass(format!("the hook responded with HTTP status {status}")),
        _ => Verdict::Failed(format!("the hook responded with HTTP status {status}")),
    }
}

fn proof(answer: &Value, now_s: u64) -> Result<Proof, String> {
    refuse_override(answer)?;
    let expires_at = time(answer, "expire_at")?;
    if expires_at.is_some_and(|at| at > now_s.saturating_mul(MILLISECONDS_FROM)) {
        return Err(
            "expire_at in the hook's response is too large: give seconds since the epoch, not milliseconds"
                .to_owned(),
        );
    }
    Ok(Proof {
        claims: answer["client_attrs"].clone(),
        has_user: true,
        // As in EMQX, every other value is false.
        is_superuser: [json!(true), json!("true"), json!(1), json!("1")].contains(&answer["is_superuser"]),
        rules: acl::read(&answer["acl"])?,
        expires_at,
        ..Proof::default()
    })
}
