//! The options and the output for an app's rules for sending.

use std::time::Duration;

use clap::{Args, ValueEnum};
use cluster_grpc::admin;
use cluster_proto::Feature;
use serde::Serialize;

use crate::{
    cli::{
        Failure,
        client::{Client, level},
    },
    config::{parse_duration, print_duration},
};

#[derive(Debug, Args)]
pub(super) struct SendingArgs {
    /// The categories that pushes and opt-outs may have, separated by commas; an empty value allows any
    #[arg(long, value_name = "NAMES")]
    categories: Option<String>,
    /// Whether a push without a category is refused
    #[arg(long, value_name = "on|off")]
    require_category: Option<Switch>,
    /// The most pushes of a category for one user, such as marketing=2/1d,marketing=5/7d; an empty value removes all caps
    #[arg(long, value_name = "CAPS")]
    caps: Option<String>,
    /// Whether a fallback hands over each unreached terminal, or each unreached user once
    #[arg(long, value_name = "terminal|user")]
    fallback_per: Option<FallbackPer>,
    /// How long the totals of a campaign outlive its pushes; a new app has 396d
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    totals_retention: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FallbackPer {
    /// One item for each terminal that a push has not reached
    Terminal,
    /// One item for each user whom a push has reached on no device
    User,
}

impl SendingArgs {
    /// Fails if the cluster is too old, and would ignore an option.
    pub(super) async fn into_request(
        self,
        client: &mut Client,
    ) -> Result<Option<admin::SendingRules>, Failure> {
        let options = [
            ("--categories", self.categories.is_some()),
            ("--require-category", self.require_category.is_some()),
            ("--caps", self.caps.is_some()),
            ("--fallback-per", self.fallback_per.is_some()),
            ("--totals-retention", self.totals_retention.is_some()),
        ];
        level::require(Feature::SendingRules, &options, client).await?;
        Ok(options.iter().any(|(_, is_given)| *is_given).then(|| admin::SendingRules {
            categories: self.categories,
            require_category: self.require_category.map(|switch| switch == Switch::On),
            caps: self.caps,
            fallback_per: i32::from(match self.fallback_per {
                None => admin::FallbackPer::Unspecified,
                Some(FallbackPer::Terminal) => admin::FallbackPer::Terminal,
                Some(FallbackPer::User) => admin::FallbackPer::User,
            }),
            totals_retention_ms: self.totals_retention.map(|it| it.as_millis() as u64),
        }))
    }
}

#[derive(Debug, Serialize)]
pub(super) struct SendingInfo<'a> {
    categories: Vec<&'a str>,
    require_category: bool,
    caps: Vec<&'a str>,
    fallback_per: &'static str,
    totals_retention_ms: u64,
}

impl<'a> SendingInfo<'a> {
    pub(super) fn of(rules: &'a admin::SendingRules) -> Self {
        Self {
            categories: rules.categories().split_terminator(',').collect(),
            require_category: rules.require_category(),
            caps: rules.caps().split_terminator(',').collect(),
            fallback_per: if rules.fallback_per() == admin::FallbackPer::User { "user" } else { "terminal" },
            totals_retention_ms: rules.totals_retention_ms(),
        }
    }

    /// Returns lines that each begin with a line break.
    pub(super) fn text(&self) -> String {
        let all = [
            ("categories", self.categories.join(", ")),
            ("require category", if self.require_category { "on" } else { "" }.to_owned()),
            ("caps", self.caps.join(", ")),
            ("fallback per", self.fallback_per.to_owned()),
            ("totals retention", print_duration(Duration::from_millis(self.totals_retention_ms))),
        ];
        all.iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| format!("\n{name}: {value}"))
            .collect()
    }
}
