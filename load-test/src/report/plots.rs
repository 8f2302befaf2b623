//! The plots of a comparison: latency distributions, and the course of each run over time.

use bench_report::number::duration;

use super::{
    axis::{Axis, nines, rarest},
    chart::{Chart, Line},
    compare::{Broker, Comparison},
};
use crate::{latency::Latencies, outcome::Second};

/// The points of a latency curve from one nine to the next, such as from 90 % to 99 %.
const POINTS_PER_NINE: f64 = 20.0;

/// The fewest samples for which a curve is drawn.
const VALUES_MIN: u64 = 10;

/// The quantile at which curves start. The shortest times say little, and would take up most of the height.
const SHARE_MIN: f64 = 0.1;

/// The quantiles that get a dot on the curve.
const DOTS: [(f64, &str); 4] = [(0.5, "50 %"), (0.9, "90 %"), (0.99, "99 %"), (0.999, "99.9 %")];

/// A quantity that is plotted over time.
struct Course {
    title: &'static str,
    of: fn(&Second) -> f64,
    /// The smallest distance between ticks: 1 for counts, which have no fractions.
    step: f64,
}

const COURSES: [Course; 4] = [
    Course { title: "Deliveries per second", of: |second| second.received as f64, step: 1.0 },
    Course { title: "CPU of the server, cores", of: |second| second.server_cpu_s, step: 0.0 },
    Course {
        title: "Resident memory of the server, MiB",
        of: |second| second.server_resident_kib as f64 / 1024.0,
        step: 0.0,
    },
    Course { title: "Connections", of: |second| second.connected as f64, step: 1.0 },
];

/// Returns all plots that have data.
pub(super) fn plots(comparison: &Comparison<'_>) -> String {
    let latencies = comparison.timed().into_iter().filter_map(|what| latency(&comparison.brokers, what));
    let courses = COURSES.iter().filter_map(|course| over_time(&comparison.brokers, course));
    latencies.chain(courses).collect()
}

/// Plots the latency by quantile.
fn latency(brokers: &[Broker<'_>], what: &str) -> Option<String> {
    let of_all: Vec<(&Broker<'_>, Latencies)> = brokers
        .iter()
        .map(|broker| (broker, broker.latencies(what)))
        .filter(|(_, latencies)| latencies.count() >= VALUES_MIN)
        .collect();
    let most = of_all.iter().map(|(_, latencies)| latencies.count()).max()?;
    let shortest = of_all.iter().map(|(_, latencies)| ns(latencies, SHARE_MIN)).fold(f64::INFINITY, f64::min);
    let at_end = |latencies: &Latencies| ns(latencies, rarest(latencies.count()));
    let longest = of_all.iter().map(|(_, latencies)| at_end(latencies)).fold(0.0, f64::max);
    let title = format!("Latency: {what}");
    let chart = Chart {
        title: &title,
        below: "fraction within this latency",
        x: Axis::shares(most),
        y: Axis::durations(shortest, longest),
        lines: of_all.iter().map(|(broker, latencies)| curve(broker, latencies)).collect(),
    };
    Some(chart.figure())
}

fn curve<'a>(broker: &Broker<'a>, latencies: &Latencies) -> Line<'a> {
    let last = rarest(latencies.count());
    let points = (0..=(nines(last) * POINTS_PER_NINE) as u32)
        .map(|point| 1.0 - 10f64.powf(-f64::from(point) / POINTS_PER_NINE))
        .filter(|share| *share >= SHARE_MIN)
        .map(|share| (share, ns(latencies, share)))
        .collect();
    let dots = DOTS
        .into_iter()
        .filter(|(share, _)| *share <= last)
        .map(|(share, name)| (share, ns(latencies, share), name))
        .map(|(share, ns, name)| (share, ns, format!("{}: {name} within {}", broker.name, duration(ns))))
        .collect();
    Line { name: broker.name, colour: broker.colour, points, dots }
}

fn ns(latencies: &Latencies, share: f64) -> f64 {
    latencies.quantile(share).as_nanos() as f64
}

fn over_time(brokers: &[Broker<'_>], course: &Course) -> Option<String> {
    let line = |broker: &Broker<'_>| {
        let seconds = broker.typical_run().seconds.iter();
        seconds.map(|second| (second.at_s, (course.of)(second))).collect::<Vec<_>>()
    };
    let all: Vec<Vec<(f64, f64)>> = brokers.iter().map(line).collect();
    let longest = all.iter().flatten().map(|(at, _)| *at).fold(0.0, f64::max);
    let highest = all.iter().flatten().map(|(_, value)| *value).fold(0.0, f64::max);
    if longest <= 0.0 || highest <= 0.0 {
        return None;
    }
    let lines = brokers.iter().zip(all);
    let chart = Chart {
        title: course.title,
        below: "seconds",
        x: Axis::seconds(longest),
        y: Axis::amounts(highest, course.step),
        lines: lines
            .map(|(broker, points)| Line {
                name: broker.name,
                colour: broker.colour,
                points,
                dots: Vec::new(),
            })
            .collect(),
    };
    Some(chart.figure())
}
