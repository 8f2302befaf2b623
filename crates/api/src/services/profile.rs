//! Validates the languages, time zones and quiet hours in requests, and sets an app's defaults for them.

use std::fmt::Display;

use cluster_proto::{AppId, command::TerminalChange, profile::ProfileChange};
use fabric_core::profile::{Invalid, parse_change};
use raft_store::CommandBody;
use tonic::Status;

use super::{Services, validate::wrong};
use crate::{auth::Caller, reason::Reason};

/// An error quotes at most this many bytes of a value.
const QUOTED_LEN_MAX: usize = 64;

/// `prefix` precedes the name of the field in an error.
pub(super) fn change(
    prefix: impl Display,
    language: Option<&str>,
    time_zone: Option<&str>,
    quiet_hours: Option<&str>,
) -> Result<ProfileChange, Status> {
    parse_change(language, time_zone, quiet_hours).map_err(|invalid| {
        let text = match invalid {
            Invalid::Language => language,
            Invalid::TimeZone => time_zone,
            Invalid::QuietHours => quiet_hours,
        };
        let text = text.unwrap_or_default();
        let why = format!("{:?} is {invalid}", &text[..text.floor_char_boundary(QUOTED_LEN_MAX)]);
        wrong(Reason::FieldInvalid, &format!("{prefix}{}", invalid.field()), why)
    })
}

pub(super) fn defaults(time_zone: Option<&str>, quiet_hours: Option<&str>) -> Result<ProfileChange, Status> {
    let time_zone = change("default_", None, time_zone, None)?.time_zone;
    Ok(ProfileChange { time_zone, ..change("", None, None, quiet_hours)? })
}

impl Services {
    pub(super) async fn set_profile_defaults(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        change: ProfileChange,
    ) -> Result<(), Status> {
        if change.is_empty() {
            return Ok(());
        }
        let zone = change.time_zone.clone().map(|zone| format!("default_time_zone={}", text(zone)));
        let hours = change.quiet_hours.map(|hours| format!("quiet_hours={}", text(hours)));
        let what = zone.into_iter().chain(hours).collect::<Vec<_>>().join(" ");
        let body = CommandBody::Terminal(TerminalChange::SetProfileDefaults(app, change));
        self.commit_as(caller.act("app.update", name, what), body).await
    }
}

/// Returns a value as the API writes it: empty if there is none.
pub(super) fn text(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}
