//! Formats who sent a push, to whom, and with which plan, as text and as JSON.

use std::time::Duration;

use cluster_grpc::admin::{self, release::Pace};
use serde::Serialize;

use crate::config::print_duration;

/// How a push was sent. Whatever the cluster does not know is left out.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct PushOrigin {
    #[serde(skip_serializing_if = "String::is_empty")]
    to: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    to_cut: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    sender: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    from_terminal: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<&'static str>,
    #[serde(skip_serializing_if = "String::is_empty")]
    collapse_key: String,
    /// In the flags of `carillon push`.
    #[serde(skip_serializing_if = "String::is_empty")]
    plan: String,
}

impl PushOrigin {
    pub(super) fn of(status: &admin::StatusResponse) -> Self {
        let mut plan = status.plan.as_ref().map(plan_flags).unwrap_or_default();
        if status.options.as_ref().is_some_and(|options| options.late_audience) {
            plan.push("--late-audience".to_owned());
        }
        Self {
            to: status.to.clone(),
            to_cut: status.to_cut,
            sender: status.sender.clone(),
            from_terminal: status.from_terminal,
            priority: match status.priority() {
                admin::Priority::Urgent => Some("urgent"),
                // Older releases do not report the priority, which then reads as normal.
                admin::Priority::Normal => status.options.is_some().then_some("normal"),
            },
            collapse_key: status.collapse_key.clone(),
            plan: plan.join(" "),
        }
    }

    /// Returns a line for each known fact.
    pub(super) fn lines(&self) -> String {
        let to = format!("{}{}", self.to, if self.to_cut { "… (cut)" } else { "" });
        let facts: [(&str, &str); 5] = [
            ("to", &to),
            ("sender", if self.from_terminal { "a terminal" } else { &self.sender }),
            ("priority", self.priority.unwrap_or_default()),
            ("collapse key", &self.collapse_key),
            ("plan", &self.plan),
        ];
        let known = facts.into_iter().filter(|(_, text)| !text.is_empty());
        known.map(|(name, text)| format!("{name}: {}\n", super::cell(text))).collect::<Vec<_>>().concat()
    }
}

fn plan_flags(plan: &admin::Release) -> Vec<String> {
    let mut flags = Vec::new();
    if !plan.at.is_empty() {
        flags.push(format!("--at {}", plan.at));
    }
    if !plan.at_local.is_empty() {
        let if_past = match plan.if_past() {
            admin::IfPast::Send => "send",
            admin::IfPast::Skip => "skip",
            admin::IfPast::NextDay => "next-day",
        };
        flags.push(format!("--at-local {} --if-past {if_past}", plan.at_local));
    }
    match &plan.pace {
        None => {}
        Some(Pace::PerSecond(count)) => flags.push(format!("--per-second {count}")),
        Some(Pace::OverMs(ms)) => {
            flags.push(format!("--over {}", print_duration(Duration::from_millis(*ms))))
        }
        Some(Pace::Stages(staged)) => {
            flags.push(format!("--stages {}", staged.stages.iter().map(stage).collect::<Vec<_>>().join(",")));
            flags.extend((staged.on_low() == admin::OnLow::Halt).then(|| "--halt".to_owned()));
            flags.extend(staged.count_offline.then(|| "--count-offline".to_owned()));
        }
    }
    flags
}

fn stage(stage: &admin::Stage) -> String {
    let [upto, delivered] = [stage.upto, stage.delivered_min].map(|share| f64::from(share) / 100.0);
    match (stage.wait_ms, stage.delivered_min) {
        (0, 0) => format!("{upto}%"),
        (ms, _) => format!("{upto}%/{}/{delivered}%", print_duration(Duration::from_millis(ms))),
    }
}
