//! Parses the `Retry-After` header of an HTTP response, as seconds or as a date.

use std::time::Duration;

use http::{HeaderMap, HeaderValue, header::RETRY_AFTER};
use jiff::{Timestamp, fmt::rfc2822};

/// The default limit of the delay. A longer `Retry-After` is shortened to this.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// Returns the delay that the server requests before a retry, at most one hour.
pub fn of(headers: &HeaderMap) -> Option<Duration> {
    up_to(headers, RETRY_AFTER_MAX)
}

/// Like [`of`], with another limit.
pub fn up_to(headers: &HeaderMap, max: Duration) -> Option<Duration> {
    retry_after(headers.get(RETRY_AFTER)?, Timestamp::now(), max)
}

/// Parses seconds or a date into a delay of at most `max`. Returns `None` for any other value.
fn retry_after(value: &HeaderValue, now: Timestamp, max: Duration) -> Option<Duration> {
    let text = value.to_str().ok()?.trim();
    let pause = if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        Duration::from_secs(text.parse().unwrap_or(u64::MAX))
    } else {
        let at = rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        // A date in the past means no delay.
        Duration::try_from(at.duration_since(now)).unwrap_or_default()
    };
    Some(pause.min(max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receiver_may_say_when_it_is_asked_again_in_seconds_or_as_a_date_within_a_limit() {
        let now: Timestamp = "1994-11-06T08:49:00Z".parse().expect("a time");
        let seconds = |text: &'static str| {
            retry_after(&HeaderValue::from_static(text), now, RETRY_AFTER_MAX).map(|pause| pause.as_secs())
        };
        assert_eq!(seconds("120"), Some(120));
        assert_eq!(seconds("Sun, 06 Nov 1994 08:49:37 GMT"), Some(37));
        assert_eq!(seconds("Sun, 06 Nov 1994 08:00:00 GMT"), Some(0), "it is over");
        for long in ["99999999", "99999999999999999999999", "Sat, 06 Nov 2094 08:49:37 GMT"] {
            assert_eq!(seconds(long), Some(RETRY_AFTER_MAX.as_secs()), "{long}");
        }
        for neither in ["", "-1", "soon", "1.5", "Sun, 36 Nov 1994 08:49:37 GMT"] {
            assert_eq!(seconds(neither), None, "{neither}");
        }
    }
}
