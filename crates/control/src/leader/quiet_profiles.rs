//! Caches the quiet hours and time zones of terminals, so that dispatching a bundled push rarely reads a profile.
//!
//! Terminals share few combinations of the two, so the cache keeps each combination once, and two bytes per terminal.

use std::collections::BTreeMap;

use cluster_proto::{AppId, TerminalNo, profile::QuietHours, quiet::MINUTE_MS};
use fabric_core::quiet::local_minute;
use tables::Tables;

const PAGE_LEN: u32 = 1_024;

/// A terminal's own quiet hours and time zone. `None` means the app's default.
type Own = (Option<QuietHours>, Option<String>);

/// A cache of each terminal's combination of quiet hours and time zone. Bounded by the registered terminals and the
/// apps, and cleared when it has 65,535 combinations.
#[derive(Debug, Default)]
pub(super) struct QuietProfiles {
    /// For each terminal, the number of its combination, or 0 if its profile must be read.
    pages: BTreeMap<u32, Box<[u16; PAGE_LEN as usize]>>,
    /// The distinct combinations. The one with number `n` is at index `n - 1`.
    combinations: Vec<Combination>,
    numbers: BTreeMap<Own, u16>,
    /// Each app's defaults, valid for the minute in which they were read.
    apps: BTreeMap<AppId, AppHours>,
    /// The tables' count of profile changes when the cache was last updated.
    changes: Option<u64>,
}

#[derive(Debug)]
struct Combination {
    own: Own,
    /// The last computed local time in the zone: the minutes since the Unix epoch, and the corresponding local minute
    /// of the day.
    clock: Option<(u64, u16)>,
}

/// An app's default quiet hours, and the local time in its default zone at `true_ms`.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppHours {
    hours: Option<QuietHours>,
    local_minute: u16,
    true_ms: u64,
}

impl QuietProfiles {
    /// Updates the cache with all applied profile changes, and returns the app's defaults for a series of `is_quiet`
    /// calls. Returns `None` if the app and its terminals have never had quiet hours.
    pub(super) fn begin(&mut self, tables: &Tables, app: AppId, now_ms: u64) -> Option<AppHours> {
        if !tables.app_has_quiet_hours(app) {
            return None;
        }
        let (changes, changed) = tables.profile_changes(self.changes);
        match changed {
            Some(changed) => changed.iter().for_each(|no| self.forget(no)),
            None => *self = Self::default(),
        }
        self.changes = Some(changes);
        let true_ms = tables.true_ms(now_ms);
        if let Some(read) = self.apps.get(&app).filter(|read| read.true_ms / MINUTE_MS == true_ms / MINUTE_MS)
        {
            return Some(AppHours { true_ms, ..*read });
        }
        let defaults = tables.profile_defaults(app);
        let local_minute = local_minute(&defaults.time_zone, true_ms);
        let read = AppHours { hours: defaults.quiet_hours, local_minute, true_ms };
        self.apps.insert(app, read);
        Some(read)
    }

    /// Returns whether a terminal is in its quiet hours, like [`crate::quiet::is_quiet`] but from the cache.
    pub(super) fn is_quiet(&mut self, tables: &Tables, app: AppHours, no: TerminalNo) -> bool {
        if !no.is_registered() {
            return false;
        }
        let Combination { own: (hours, zone), clock } = self.combination(tables, no);
        let Some(hours) = hours.or(app.hours).filter(|hours| !hours.is_off()) else { return false };
        let minute = zone.as_deref().map_or(app.local_minute, |zone| {
            let now = app.true_ms / MINUTE_MS;
            clock.take_if(|(read_in, _)| *read_in != now);
            clock.get_or_insert_with(|| (now, local_minute(zone, app.true_ms))).1
        });
        hours.minutes_left(minute).is_some()
    }

    fn combination(&mut self, tables: &Tables, no: TerminalNo) -> &mut Combination {
        if self.combinations.len() == usize::from(u16::MAX) {
            *self = Self { changes: self.changes, ..Self::default() };
        }
        let page = self.pages.entry(no.0 / PAGE_LEN).or_insert_with(|| Box::new([0; PAGE_LEN as usize]));
        let number = &mut page[(no.0 % PAGE_LEN) as usize];
        if *number == 0 {
            let profile = tables.profile(no);
            *number =
                *self.numbers.entry((profile.quiet_hours, profile.time_zone)).or_insert_with_key(|own| {
                    self.combinations.push(Combination { own: own.clone(), clock: None });
                    self.combinations.len() as u16
                });
        }
        &mut self.combinations[usize::from(*number) - 1]
    }

    fn forget(&mut self, no: TerminalNo) {
        if let Some(page) = self.pages.get_mut(&(no.0 / PAGE_LEN)) {
            page[(no.0 % PAGE_LEN) as usize] = 0;
        }
    }
}
