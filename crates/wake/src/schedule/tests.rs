//! Drives the schedule with scripted services and a virtual clock.

use std::{ops::Range, time::Duration};

use cluster_proto::PushId;

use super::*;

struct World {
    schedule: Schedule,
    service: Service,
    host_of: fn(u32) -> u32,
    now_ms: u64,
    /// The time, job and terminal of each attempt.
    attempts: Vec<(u64, u64, u32)>,
    marks: Vec<Mark>,
}

impl World {
    fn new(service: Service, host_of: fn(u32) -> u32) -> Self {
        Self {
            schedule: Schedule::default(),
            service,
            host_of,
            now_ms: 0,
            attempts: Vec::new(),
            marks: Vec::new(),
        }
    }

    fn add(&mut self, id: u64, urgent: bool, offline: Range<u32>) {
        self.schedule.add(JobKey::new(PushId(id), urgent), offline.collect(), RoaringBitmap::new(), 0);
    }

    /// A service that returns `None` never responds.
    fn run(&mut self, duration_ms: u64, mut service: impl FnMut(u32) -> Option<Verdict>) {
        for now_ms in (self.now_ms..self.now_ms + duration_ms).step_by(50) {
            for (job, terminals) in self.schedule.take_unrouted(now_ms, 10_000) {
                for no in terminals {
                    self.schedule.route(
                        job,
                        TerminalNo(no),
                        self.service,
                        &(self.host_of)(no).to_string(),
                        now_ms,
                    );
                }
            }
            for Batch { destination, job, terminals } in self.schedule.take_batches(now_ms) {
                for no in terminals {
                    self.attempts.push((now_ms, job.id.0, no));
                    let Some(verdict) = service(no) else { continue };
                    self.marks.extend(self.schedule.respond(
                        &destination,
                        job,
                        TerminalNo(no),
                        verdict,
                        now_ms,
                    ));
                }
            }
        }
        self.now_ms += duration_ms;
    }
}

const ACCEPTED: Option<Verdict> = Some(Verdict::Accepted);
const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn offline_terminals_are_woken_at_once_and_connected_ones_after_the_grace_period() {
    let mut world = World::new(Service::Apns, |_| 0);
    world.schedule.add(JobKey::new(PushId(1), false), [1].into(), [2].into(), 5_000);
    world.run(9_000, |_| ACCEPTED);
    assert_eq!(world.attempts, [(0, 1, 1), (5_000, 1, 2)]);
    assert_eq!((world.schedule.take_finished().len(), world.schedule.waiting()), (1, 0));
}

#[test]
fn an_urgent_push_overtakes_a_campaign() {
    let mut world = World::new(Service::Apns, |_| 0);
    world.add(1, false, 0..100_000);
    world.run(200, |_| ACCEPTED);
    world.attempts.clear();
    world.add(2, true, 7..8);
    world.run(50, |_| ACCEPTED);
    assert_eq!(world.attempts[0], (200, 2, 7));
}

#[test]
fn retry_after_pauses_its_host_and_no_other() {
    let mut world = World::new(Service::WebPush, |no| no % 2);
    world.add(1, false, 0..200);
    world.run(60_000, |no| if no % 2 == 0 { Some(Verdict::RetryService(MINUTE)) } else { ACCEPTED });
    assert_eq!((world.attempts.len(), world.marks.len()), (108, 100));
    world.run(60_000, |_| ACCEPTED);
    assert_eq!(world.marks, [Mark::Woken; 200]);
}

#[test]
fn a_terminal_that_moves_to_another_host_leaves_the_queue_of_a_paused_one() {
    let mut world = World::new(Service::WebPush, |_| 0);
    (1..=2).for_each(|id| world.add(id, false, 0..12_000));
    world.run(12_000, |_| Some(Verdict::RetryService(MINUTE)));
    world.attempts.clear();
    world.host_of = |no| u32::from(no == 11_000);
    world.run(15_000, |_| ACCEPTED);
    assert_eq!(world.attempts, [(15_000, 2, 11_000), (25_000, 1, 11_000)]);
    world.run(60_000, |_| ACCEPTED);
    assert_eq!((world.marks.len(), world.schedule.waiting()), (24_000, 0));
}

#[test]
fn a_thousand_silent_hosts_do_not_delay_one_that_responds() {
    let mut world = World::new(Service::WebPush, |no| if no < 5_000 { 0 } else { 1 + no % 1_000 });
    world.add(1, false, 0..1);
    world.run(50, |_| ACCEPTED);
    world.add(2, false, 5_000..25_000);
    world.run(500, |_| None);
    world.add(3, false, 1..5_000);
    world.run(1_000, |no| ACCEPTED.filter(|_| no < 5_000));
    assert_eq!(world.marks.len(), 5_000);
}

#[test]
fn hosts_that_fall_silent_at_full_speed_leave_room_for_a_new_one() {
    let mut world = World::new(Service::WebPush, |no| if no == 0 { 9 } else { no % 5 });
    world.add(1, false, 1..60_000);
    world.run(600, |_| ACCEPTED);
    world.run(1_000, |_| None);
    assert!((world.attempts.len() - world.marks.len()) as u64 <= IN_FLIGHT_MAX);
    world.add(2, false, 0..1);
    world.run(50, |_| ACCEPTED);
    assert_eq!(world.schedule.take_finished(), [JobKey::new(PushId(2), false)]);
}

#[test]
fn a_wake_without_a_response_is_sent_three_times() {
    let mut world = World::new(Service::Apns, |_| 0);
    world.add(1, false, 0..1);
    world.run(600_000, |_| Some(Verdict::Unknown(MINUTE)));
    assert_eq!(world.attempts, [(0, 1, 0), (60_000, 1, 0), (120_000, 1, 0)]);
    assert_eq!(world.marks, [Mark::Unwakeable(Unwakeable::NoResponse)]);
}

#[test]
fn fcm_is_ramped_up_and_stays_within_its_quota() {
    let mut world = World::new(Service::Fcm, |_| 0);
    world.add(1, false, 0..1_000_000);
    world.run(125_000, |_| ACCEPTED);
    let sent =
        |period: Range<u64>| world.attempts.iter().filter(|(at_ms, ..)| period.contains(at_ms)).count();
    assert!(sent(0..1_000) < 1_000);
    assert!((590_000..=600_000).contains(&sent(65_000..125_000)));
}

#[test]
fn a_recalled_push_leaves_a_paused_destination() {
    let mut world = World::new(Service::Apns, |_| 0);
    world.add(1, false, 0..100);
    world.add(2, false, 0..3);
    world.run(50, |_| Some(Verdict::RetryService(MINUTE)));
    world.schedule.sweep(10, |job| job.id == PushId(2));
    assert_eq!(world.schedule.waiting(), 3);
    world.run(200_000, |_| ACCEPTED);
    assert_eq!(world.marks.len(), 3);
}

#[test]
fn every_wake_gets_one_mark_whatever_the_services_respond() {
    let second = Duration::from_secs(1);
    let failures = [
        Verdict::RetryAddress(second),
        Verdict::RetryService(second),
        Verdict::Unknown(second),
        Verdict::Failed(Unwakeable::AddressGone),
    ];
    for period in 5..20 {
        let mut world = World::new(Service::WebPush, |no| no % 3);
        (1..=4).for_each(|id| world.add(id, id == 3, 0..50));
        let mut turns = (0..period).cycle();
        world.run(600_000, |_| turns.next().and_then(|turn| failures.get(turn).copied()).or(ACCEPTED));
        world.run(500_000, |_| ACCEPTED);
        assert_eq!((world.marks.len(), world.schedule.take_finished().len()), (200, 4), "period {period}");
    }
}

#[test]
fn one_throttled_device_backs_off_and_pauses_nobody_else() {
    let mut world = World::new(Service::Apns, |_| 0);
    world.add(1, false, 0..1);
    world.run(600_000, |_| Some(Verdict::RetryService(Duration::ZERO)));
    assert!(world.attempts.len() < 20);
    (2..9).for_each(|id| world.add(id, false, 0..1));
    world.run(50, |_| Some(Verdict::RetryService(MINUTE)));
    world.add(9, false, 1..2);
    world.run(50, |_| ACCEPTED);
    assert_eq!(world.marks, [Mark::Woken]);
}

#[test]
fn the_backlog_of_a_paused_destination_leaves_room_and_is_sent_later() {
    let mut world = World::new(Service::Apns, |_| 0);
    let count = JOBS_MAX as u64 + 1;
    let add = |world: &mut World, id: u64| world.add(id, false, id as u32..id as u32 + 1);
    (0..count).for_each(|id| add(&mut world, id));
    world.run(2_000, |_| Some(Verdict::RetryService(MINUTE)));
    assert_eq!((world.schedule.has_room(), world.schedule.waiting()), (true, count));
    while world.now_ms < 200_000 {
        while let Some(job) = world.schedule.pop_evicted() {
            add(&mut world, job.id.0);
        }
        world.run(50, |_| ACCEPTED);
    }
    assert_eq!((world.marks.len() as u64, world.schedule.waiting()), (count, 0));
}

#[test]
fn a_device_stays_within_its_fcm_quota_and_delays_no_other() {
    let mut world = World::new(Service::Fcm, |_| 0);
    (1..=500).for_each(|id| world.add(id, false, 0..1));
    world.add(501, false, 1..2);
    world.run(1_000, |_| ACCEPTED);
    assert_eq!(world.marks.len(), 81);
    world.run(400_000, |_| ACCEPTED);
    assert_eq!(world.marks.len(), 501);
    assert!(world.attempts.windows(241).all(|window| window[240].0 - window[0].0 > 60_000));
}

#[test]
fn a_wake_that_is_not_sent_uses_no_quota() {
    let mut world = World::new(Service::Fcm, |_| 0);
    world.add(1, false, 0..1);
    for _ in 0..200 {
        let (job, _) = world.schedule.take_unrouted(0, 1).remove(0);
        world.schedule.route(job, TerminalNo(0), Service::Fcm, "0", 0);
        let mut batch = world.schedule.take_batches(0).remove(0);
        world.schedule.postpone(&mut batch, [0].into(), 0);
    }
    world.run(50, |_| ACCEPTED);
    assert_eq!(world.marks, [Mark::Woken]);
}
