//! The options and the output for a terminal's language, time zone and quiet hours.

use cluster_grpc::admin;
use cluster_proto::Feature;
use serde::Serialize;

use crate::cli::{
    Failure,
    client::{Client, level},
};

#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli::commands) struct ProfileArgs {
    /// The language, such as en or pt-BR; an empty value removes it
    #[arg(long, value_name = "TAG")]
    pub language: Option<String>,
    /// The time zone, such as Europe/Berlin; an empty value returns to the app's default
    #[arg(long, alias = "timezone", value_name = "ZONE")]
    pub time_zone: Option<String>,
    /// The local hours in which only urgent pushes arrive, such as 22:00-07:00, or off; an empty value returns to the
    /// app's default
    #[arg(long, value_name = "FROM-TO")]
    pub quiet_hours: Option<String>,
}

impl ProfileArgs {
    /// Fails if the cluster is too old, and would ignore an option.
    pub(super) async fn checked(self, client: &mut Client) -> Result<Self, Failure> {
        let options = [
            ("--language", self.language.is_some()),
            ("--time-zone", self.time_zone.is_some()),
            ("--quiet-hours", self.quiet_hours.is_some()),
        ];
        level::require(Feature::Profiles, &options, client).await.map(|()| self)
    }
}

#[derive(Debug, Serialize)]
pub(super) struct ProfileInfo {
    language: Option<String>,
    time_zone: Option<String>,
    quiet_hours: Option<String>,
    opted_out_categories: Vec<String>,
}

impl ProfileInfo {
    pub(super) fn of(terminal: &admin::Terminal) -> Self {
        let if_set = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Self {
            language: if_set(&terminal.language),
            time_zone: if_set(&terminal.time_zone),
            quiet_hours: if_set(&terminal.quiet_hours),
            opted_out_categories: terminal.opted_out_categories.clone(),
        }
    }

    /// Returns a row for each value that is set.
    pub(super) fn rows(&self) -> impl Iterator<Item = Vec<String>> {
        let categories = Some(self.opted_out_categories.join(", ")).filter(|all| !all.is_empty());
        let all = [
            ("language", self.language.clone()),
            ("time zone", self.time_zone.clone()),
            ("quiet hours", self.quiet_hours.clone()),
            ("opted out of", categories),
        ];
        all.into_iter().filter_map(|(name, value)| Some(vec![name.to_owned(), value?]))
    }
}
