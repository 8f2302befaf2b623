//! The arithmetic of quiet hours, in minutes of the local day. Apply depends on all of it.

use crate::profile::QuietHours;

/// The length of a minute.
pub const MINUTE_MS: u64 = 60_000;
/// The minimum time after its quiet hours that a terminal gets to receive and acknowledge the held pushes.
pub const CATCH_UP_MINUTES: u16 = 5;
const DAY_MINUTES: u16 = 24 * 60;

impl QuietHours {
    /// Returns how many quiet minutes are left, including this one, or `None` if it is not quiet.
    pub fn minutes_left(self, minute: u16) -> Option<u16> {
        let is_quiet = between(self.from_minute, minute) < between(self.from_minute, self.to_minute);
        is_quiet.then(|| between(minute, self.to_minute))
    }

    /// Moves the end later, but leaves at least half of the minutes that are not quiet.
    pub fn extended_by(self, minutes: u16) -> Self {
        let added = minutes.min(between(self.to_minute, self.from_minute) / 2);
        Self { to_minute: (self.to_minute % DAY_MINUTES + added) % DAY_MINUTES, ..self }
    }
}

fn between(earlier: u16, later: u16) -> u16 {
    (later % DAY_MINUTES + DAY_MINUTES - earlier % DAY_MINUTES) % DAY_MINUTES
}

#[cfg(test)]
mod tests {
    use super::*;

    const NIGHT: QuietHours = QuietHours { from_minute: 1_320, to_minute: 420 };

    #[test]
    fn quiet_hours_include_their_start_and_exclude_their_end() {
        let left = [1_319, 1_320, 0, 419, 420].map(|minute| NIGHT.minutes_left(minute));
        assert_eq!(left, [None, Some(540), Some(420), Some(1), None]);
        assert_eq!(QuietHours::OFF.minutes_left(0), None);
    }

    #[test]
    fn an_extension_never_takes_the_whole_day() {
        assert_eq!(NIGHT.extended_by(10).to_minute, 430);
        assert_eq!(QuietHours { from_minute: 10, to_minute: 1_430 }.extended_by(60).to_minute, 0);
        assert!(QuietHours::OFF.extended_by(60).is_off());
    }
}
