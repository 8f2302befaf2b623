//! Formats the delivery status of a push, and the progress of its release, as text and as JSON.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use serde::Serialize;

use super::{push_origin::PushOrigin, table, time};

/// The number of terminals in each delivery state. The states add up to the audience.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(in crate::cli) struct PushStatus {
    push: u64,
    topic: String,
    audience: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::cli) audience_unknown: bool,
    #[serde(flatten)]
    origin: PushOrigin,
    pub(in crate::cli) pending: u64,
    delivered: u64,
    sent: u64,
    expired: u64,
    cancelled: u64,
    collapsed: u64,
    dropped: u64,
    dropped_by_reason: BTreeMap<String, u64>,
    /// What applications reported. These counts overlap with the states.
    displayed: u64,
    opened: u64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    clicked: BTreeMap<String, u64>,
    /// The push that carries the silent wakes of a recall.
    #[serde(skip_serializing_if = "Option::is_none")]
    recall_wake: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wake: Option<WakeCounts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fallback: Option<Fallback>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enough: Option<&'static str>,
    accepted_at_ms: u64,
    expires_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    release: Option<Released>,
    labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    category: Option<String>,
    idempotency_key: String,
    recalled: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    waits_for_device: bool,
}

impl From<admin::StatusResponse> for PushStatus {
    fn from(answer: admin::StatusResponse) -> Self {
        Self {
            enough: match admin::Enough::try_from(answer.enough) {
                Ok(admin::Enough::Delivered) => Some("delivered"),
                Ok(admin::Enough::Opened) => Some("opened"),
                Ok(admin::Enough::Unspecified) | Err(_) => None,
            },
            origin: PushOrigin::of(&answer),
            audience_unknown: answer.audience_unknown,
            push: answer.push,
            topic: answer.topic,
            audience: answer.audience,
            pending: answer.pending,
            delivered: answer.delivered,
            sent: answer.sent,
            expired: answer.expired,
            cancelled: answer.cancelled,
            collapsed: answer.collapsed,
            dropped: answer.dropped,
            dropped_by_reason: answer.dropped_by_reason.into_iter().collect(),
            displayed: answer.displayed,
            opened: answer.opened,
            clicked: answer.clicked.into_iter().collect(),
            recall_wake: Some(answer.recall_wake).filter(|push| *push > 0),
            wake: answer.wake.map(|wake| WakeCounts {
                woken: wake.woken,
                unwakeable: wake.unwakeable,
                unwakeable_by_reason: wake.unwakeable_by_reason.into_iter().collect(),
            }),
            fallback: answer.fallback.map(|admin::FallbackStatus { handed_over, waiting, held }| Fallback {
                handed_over,
                waiting,
                held,
            }),
            accepted_at_ms: answer.accepted_at_ms,
            expires_at_ms: answer.expires_at_ms,
            release: answer.release.map(Released::from),
            labels: answer.labels.into_iter().collect(),
            category: Some(answer.category).filter(|name| !name.is_empty()),
            idempotency_key: answer.idempotency_key,
            recalled: answer.recalled,
            waits_for_device: answer.waits_for_device,
        }
    }
}

impl PushStatus {
    fn states(&self) -> [(&'static str, u64); 7] {
        [
            ("pending", self.pending),
            ("delivered", self.delivered),
            ("sent", self.sent),
            ("expired", self.expired),
            ("cancelled", self.cancelled),
            ("collapsed", self.collapsed),
            ("dropped", self.dropped),
        ]
    }

    /// Formats the audience as the sum of its states, omitting the empty ones.
    pub(in crate::cli) fn line(&self) -> String {
        if self.waits_for_device {
            return "waits for the user's next device".to_owned();
        }
        let states = self.states().into_iter().filter(|(_, n)| *n > 0);
        let states: Vec<_> = states.map(|(name, n)| format!("{name} {n}")).collect();
        let sum = if states.is_empty() { "nobody".to_owned() } else { states.join(" + ") };
        let wake =
            self.wake.as_ref().map(|wake| format!("; woken {}, unwakeable {}", wake.woken, wake.unwakeable));
        let fallback =
            self.fallback.as_ref().map(|fallback| format!("; handed-over {}", fallback.handed_over));
        if self.audience_unknown {
            return "audience unknown".to_owned();
        }
        format!(
            "audience {} = {sum}{}{}",
            self.audience,
            wake.unwrap_or_default(),
            fallback.unwrap_or_default()
        )
    }

    pub(in crate::cli) fn table(&self) -> String {
        let head = format!(
            "push {} to {:?}, accepted {}, deliverable until {}\n",
            self.push,
            self.topic,
            time(self.accepted_at_ms),
            time(self.expires_at_ms)
        );
        let labels =
            if self.labels.is_empty() { String::new() } else { format!("labels: {}\n", self.labels()) };
        let category = self.category.as_ref().map_or_else(String::new, |name| format!("category: {name}\n"));
        let enough =
            self.enough.map_or_else(String::new, |it| format!("enough: {it} on one device of each user\n"));
        let release = self.release.as_ref().map_or_else(String::new, |release| release.text() + "\n");
        let release = match self.waits_for_device {
            true => "waits for the user's next device\n".to_owned(),
            false => release,
        };
        let recalled = if self.recalled { "recalled\n" } else { "" };
        head + &self.origin.lines()
            + &labels
            + &enough
            + &category
            + &release
            + recalled
            + &self.states_table()
    }

    /// Formats the size of the audience. A campaign's can be partly known.
    pub(in crate::cli) fn audience(&self) -> String {
        match (self.audience_unknown, self.audience) {
            (false, known) => known.to_string(),
            (true, 0) => "unknown".to_owned(),
            (true, known) => format!("{known}+"),
        }
    }

    pub(in crate::cli) fn labels(&self) -> String {
        self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
    }

    pub(in crate::cli) fn states_table(&self) -> String {
        let mut rows = vec![vec!["audience".to_owned(), self.audience()]];
        rows.extend(self.states().into_iter().map(|(name, n)| vec![format!("  {name}"), n.to_string()]));
        rows.extend(self.dropped_by_reason.iter().map(|(why, n)| vec![format!("    {why}"), n.to_string()]));
        let reported = [("displayed", self.displayed), ("opened", self.opened)];
        rows.extend(
            reported.into_iter().filter(|(_, n)| *n > 0).map(|(name, n)| vec![name.into(), n.to_string()]),
        );
        rows.extend(self.clicked.iter().map(|(id, n)| vec![format!("  by button {id}"), n.to_string()]));
        if let Some(wake) = &self.wake {
            rows.push(vec!["woken".to_owned(), wake.woken.to_string()]);
            rows.push(vec!["unwakeable".to_owned(), wake.unwakeable.to_string()]);
            rows.extend(
                wake.unwakeable_by_reason.iter().map(|(why, n)| vec![format!("  {why}"), n.to_string()]),
            );
        }
        if let Some(Fallback { handed_over, waiting, held }) = self.fallback {
            let note = match (held, waiting) {
                (true, _) => " (held: see `carillon fallback show`)",
                (false, true) => " (a deadline is open)",
                (false, false) => "",
            };
            rows.push(vec!["handed-over".to_owned(), format!("{handed_over}{note}")]);
        }
        let recall_wake = self.recall_wake.map(|push| format!("push {push} carries the silent wakes\n"));
        recall_wake.unwrap_or_default() + &table(&["STATE", "TERMINALS"], &rows)
    }
}

/// The results of waking. These counts overlap with the states.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct WakeCounts {
    woken: u64,
    unwakeable: u64,
    unwakeable_by_reason: BTreeMap<String, u64>,
}

/// The progress of a fallback. The count overlaps with the states.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Fallback {
    handed_over: u64,
    waiting: bool,
    held: bool,
}

/// How far a push is released.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Released {
    phase: String,
    released: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_at_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    share: Option<u32>,
}

impl From<admin::ReleaseStatus> for Released {
    fn from(status: admin::ReleaseStatus) -> Self {
        use admin::ReleasePhase as Phase;
        let phase = status.phase();
        Self {
            phase: phase.as_str_name().to_ascii_lowercase().replace('_', "-"),
            released: status.released,
            next_at_ms: (phase == Phase::WaitingForTime).then_some(status.next_at_ms),
            share: matches!(phase, Phase::HeldLow | Phase::Halted).then_some(status.share),
        }
    }
}

impl Released {
    fn text(&self) -> String {
        let mut text = format!("released to {}, {}", self.released, self.phase);
        if let Some(next) = self.next_at_ms {
            text += &format!(", next at {}", time(next));
        }
        if let Some(share) = self.share {
            text += &format!(", {}.{:02} % had acknowledged", share / 100, share % 100);
        }
        text
    }
}
