//! The users of the standard push, their devices, opt-outs and quiet hours. All follow from a device's number.
//!
//! Of every 50 users, one has opted out of everything, two of the category, and one on the second device only. Five have
//! quiet hours.

use std::time::{SystemTime, UNIX_EPOCH};

use cluster_grpc::admin::{NewTerminal, OptOutRequest};

/// The number of devices that each user has.
pub const DEVICES: u32 = 2;
/// The category of every push.
pub(crate) const CATEGORY: &str = "orders";
/// A zone without daylight saving, and its offset from UTC.
const ZONE: (&str, u64) = ("Asia/Tokyo", 9);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OptOut {
    User,
    UserOfCategory,
    Device,
}

fn opt_out(device: u32) -> Option<OptOut> {
    match user_of(device) % 50 {
        3 | 28 => Some(OptOut::UserOfCategory),
        7 => Some(OptOut::User),
        11 if device % DEVICES == 1 => Some(OptOut::Device),
        _ => None,
    }
}

/// Returns the number of the user who owns a device.
pub fn user_of(device: u32) -> u32 {
    device / DEVICES
}

/// Returns the terminal id of a device.
pub fn id(device: u32) -> String {
    format!("load-{device}")
}

pub(crate) fn alias(user: u32) -> String {
    format!("user-{user}")
}

/// Whether pushes to its user reach a device.
pub fn receives(device: u32) -> bool {
    opt_out(device).is_none()
}

/// Returns how many devices a push to this user reaches.
pub fn deliveries(user: u32) -> u64 {
    (user * DEVICES..(user + 1) * DEVICES).filter(|device| receives(*device)).count() as u64
}

/// Returns the registrations of the first `count` devices, with the language and zone that the device library reports.
/// Their quiet hours hold nothing back for 21 hours from `now`.
pub fn terminals(count: u32, now: SystemTime) -> impl Iterator<Item = NewTerminal> {
    let hours = quiet_hours(now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    (0..count).map(move |device| NewTerminal {
        id: id(device),
        alias: Some(alias(user_of(device))),
        language: Some("en".to_owned()),
        time_zone: Some(ZONE.0.to_owned()),
        quiet_hours: (user_of(device) % 10 == 5).then(|| hours.clone()),
        ..Default::default()
    })
}

/// Returns a local hour that ended one to two hours ago.
fn quiet_hours(now_s: u64) -> String {
    let hours_ago = |hours: u64| (now_s / 3600 + ZONE.1 + 24 - hours) % 24;
    format!("{:02}:00-{:02}:00", hours_ago(2), hours_ago(1))
}

/// Returns the requests that make the opt-outs of the first `count` devices, which must be registered.
pub fn opt_outs(app: &str, count: u32) -> Vec<OptOutRequest> {
    const DEVICES_PER_REQUEST: u32 = 10_000;
    let mut requests = Vec::new();
    for first in (0..count).step_by(DEVICES_PER_REQUEST as usize) {
        let devices = first..count.min(first.saturating_add(DEVICES_PER_REQUEST));
        let with = |kind| devices.clone().filter(move |device| opt_out(*device) == Some(kind));
        let aliases = |kind| with(kind).step_by(DEVICES as usize).map(user_of).map(alias).collect();
        requests.push(OptOutRequest {
            app: app.to_owned(),
            ids: with(OptOut::Device).map(id).collect(),
            aliases: aliases(OptOut::User),
            category: String::new(),
        });
        requests.push(OptOutRequest {
            app: app.to_owned(),
            ids: Vec::new(),
            aliases: aliases(OptOut::UserOfCategory),
            category: CATEGORY.to_owned(),
        });
    }
    requests.retain(|request| !request.ids.is_empty() || !request.aliases.is_empty());
    requests
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_receives_unless_a_request_opts_it_or_its_user_out() {
        let requests = opt_outs("app", 10_100);
        for device in 0..10_100 {
            let (id, alias) = (id(device), alias(user_of(device)));
            let is_listed = requests.iter().any(|it| it.ids.contains(&id) || it.aliases.contains(&alias));
            assert_eq!(receives(device), !is_listed, "{id}");
        }
        assert_eq!((0..50).map(deliveries).sum::<u64>(), 93);
    }

    #[test]
    fn quiet_hours_have_just_ended_at_any_time_of_day() {
        let at_utc = |hour: u64| quiet_hours(hour * 3600 + 3599);
        assert_eq!([0, 15, 16, 17].map(at_utc), ["07:00-08:00", "22:00-23:00", "23:00-00:00", "00:00-01:00"]);
    }
}
