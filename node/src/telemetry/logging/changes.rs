//! Replaces the log filter temporarily, for `carillon log-level`, and restores the configured filter when the time is
//! up.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing_subscriber::{EnvFilter, Registry, filter::LevelFilter, reload::Handle};

use super::{PARTS, filter_of};

const FILTER_LEN_MAX: usize = 1_024;
/// What logs under `carillon` by itself.
const OWN_MODULES: [&str; 3] = ["carillon::cli", "carillon::config", "carillon::node"];
const EXAMPLE: &str = "give error, warn, info, debug or trace, or a filter like info,carillon::edge=debug";

/// A process has one log.
static LOG: Mutex<Option<Log>> = Mutex::new(None);

struct Log {
    handle: Handle<EnvFilter, Registry>,
    configured: String,
    /// The filter in force, and until when.
    changed: Option<(String, Instant)>,
    /// The task that restores the configured filter.
    timer: Option<tokio::task::AbortHandle>,
}

pub(super) fn allow(handle: Handle<EnvFilter, Registry>, configured: &str) {
    *LOG.lock() = Some(Log { handle, configured: configured.to_owned(), changed: None, timer: None });
}

/// Validates a filter. This is stricter than `EnvFilter`, which takes any word for a module name and then logs nothing.
pub fn check(filter: &str) -> Result<(), String> {
    if filter.len() > FILTER_LEN_MAX {
        return Err(format!("the filter is longer than {FILTER_LEN_MAX} bytes"));
    }
    for directive in filter.split(',') {
        let (target, level) =
            directive.split_once('=').map_or((None, directive), |(target, level)| (Some(target), level));
        if !level.starts_with(char::is_alphabetic) || level.parse::<LevelFilter>().is_err() {
            return Err(format!("{level:?} is not a log level: {EXAMPLE}"));
        }
        target.map_or(Ok(()), check_target)?;
    }
    Ok(())
}

fn check_target(target: &str) -> Result<(), String> {
    if target.is_empty() || !target.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | ':')) {
        return Err(format!("{target:?} is not a valid target: {EXAMPLE}"));
    }
    let parts = || PARTS.iter().map(|(part, _)| *part).chain(OWN_MODULES);
    if target.starts_with("carillon::") && !parts().any(|part| target.starts_with(part)) {
        return Err(format!(
            "unknown target {target:?}: expected one of {}",
            parts().collect::<Vec<_>>().join(", ")
        ));
    }
    Ok(())
}

/// Applies a filter for a duration, replacing any earlier change. `None` restores the configured filter. Needs a Tokio
/// runtime.
pub fn change(change: Option<(&str, Duration)>) -> Result<(), String> {
    let mut log = LOG.lock();
    let log = log.as_mut().ok_or("logging is not initialised in this process")?;
    let Some((filter, lasts)) = change else { return log.go_back() };
    check(filter)?;
    let until = Instant::now().checked_add(lasts).ok_or("the duration is too long")?;
    tracing::warn!(filter, seconds = lasts.as_secs(), "the log level was changed temporarily");
    log.handle.reload(filter_of(filter)).map_err(|error| error.to_string())?;
    log.changed = Some((filter.to_owned(), until));
    // Health: waits for one event and cannot fail.
    if let Some(earlier) = log.timer.replace(tokio::spawn(end_at(until)).abort_handle()) {
        earlier.abort();
    }
    Ok(())
}

/// The filter that is in force in place of the configured one, and for how much longer.
pub fn changed() -> Option<(String, Duration)> {
    let (filter, until) = LOG.lock().as_ref()?.changed.clone()?;
    Some((filter, until.saturating_duration_since(Instant::now())))
}

async fn end_at(until: Instant) {
    tokio::time::sleep_until(until.into()).await;
    let mut log = LOG.lock();
    if let Some(log) = log.as_mut().filter(|log| log.changed.as_ref().is_some_and(|(_, at)| *at == until)) {
        // It fails only where there is no log any more.
        let _ = log.go_back();
    }
}

impl Log {
    fn go_back(&mut self) -> Result<(), String> {
        if self.changed.take().is_some() {
            self.handle.reload(filter_of(&self.configured)).map_err(|error| error.to_string())?;
            tracing::warn!(filter = self.configured, "the configured log level applies again");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_would_silently_log_nothing_is_refused() {
        for good in ["debug", "TRACE", "info,carillon::edge=debug", "warn,carillon=trace,openraft::core=off"]
        {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for (bad, says) in [
            ("verbose", "\"verbose\" is not a log level"),
            ("info,", "\"\" is not a log level"),
            ("info,edge=loud", "\"loud\" is not a log level"),
            ("info,carillon::egde=debug", "carillon::edge"),
            ("[span{a=b}]=debug", "is not a log level"),
            ("=debug", "not a valid target"),
            (&"info,".repeat(300), "longer"),
        ] {
            assert!(check(bad).is_err_and(|why| why.contains(says)), "{bad}: {:?}", check(bad));
        }
    }
}
