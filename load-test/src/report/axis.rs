//! Axes with ticks at round numbers.

use bench_report::number::{duration, short};

/// The leading digits of ticks. Each is about twice the previous one.
const ROUND: [f64; 3] = [1.0, 2.0, 5.0];

/// The most intervals on a linear axis.
const PARTS: f64 = 5.0;

/// With more ticks than this, a logarithmic axis labels only powers of ten.
const TICKS: usize = 8;

/// The quantiles that get a tick, with their labels.
const SHARES: [(f64, &str); 6] = [
    (0.5, "50 %"),
    (0.9, "90 %"),
    (0.99, "99 %"),
    (0.999, "99.9 %"),
    (0.9999, "99.99 %"),
    (0.99999, "99.999 %"),
];

/// Maps values to positions between 0 and 1.
#[derive(Debug)]
pub(super) struct Axis {
    /// The scale function, such as a logarithm. Positions are linear in its result.
    measure: fn(f64) -> f64,
    first: f64,
    last: f64,
    /// The position and label of each tick.
    pub(super) ticks: Vec<(f64, String)>,
}

impl Axis {
    /// A linear axis from zero to `highest`, rounded up, with ticks at least `step` apart.
    pub(super) fn amounts(highest: f64, step: f64) -> Self {
        let step = round_step(highest).max(step);
        let parts = (highest / step - 1e-9).ceil().max(1.0);
        Self::new(|value| value, 0.0, parts * step, ticks(step, parts, short))
    }

    /// A linear axis from zero to exactly `longest` seconds.
    pub(super) fn seconds(longest: f64) -> Self {
        let step = round_step(longest);
        let parts = (longest / step + 1e-9).floor();
        Self::new(|value| value, 0.0, longest, ticks(step, parts, short))
    }

    /// A logarithmic axis of nanoseconds, between the round numbers that enclose `shortest` and `longest`.
    pub(super) fn durations(shortest: f64, longest: f64) -> Self {
        // The ticks range from 1 µs to 5,000 s, which exceeds any recorded duration.
        let round: Vec<f64> =
            (3..=12).flat_map(|power| ROUND.map(|digit| digit * 10f64.powi(power))).collect();
        let first = round.iter().rposition(|at| *at <= shortest).unwrap_or(0).min(round.len() - 2);
        let last = round.iter().position(|at| *at >= longest).unwrap_or(round.len() - 1).max(first + 1);
        let step = if last - first < TICKS { 1 } else { ROUND.len() };
        let named = (first..=last).filter(|index| index.is_multiple_of(step));
        let ticks = named.map(|index| (round[index], duration(round[index]))).collect();
        Self::new(f64::log10, round[first], round[last], ticks)
    }

    /// An axis for the quantiles of `count` values, on which 90 %, 99 %, 99.9 % and so on are evenly spaced.
    pub(super) fn shares(count: u64) -> Self {
        let last = rarest(count).max(0.9);
        let named = SHARES.into_iter().filter(|(share, _)| *share <= last + 1e-9);
        Self::new(nines, 0.0, last, named.map(|(share, name)| (share, name.to_owned())).collect())
    }

    fn new(measure: fn(f64) -> f64, first: f64, last: f64, ticks: Vec<(f64, String)>) -> Self {
        let mut axis = Self { measure, first: measure(first), last: measure(last), ticks: Vec::new() };
        axis.ticks = ticks.into_iter().map(|(value, name)| (axis.place(value), name)).collect();
        axis
    }

    /// Values beyond the ends are drawn at the ends.
    pub(super) fn place(&self, value: f64) -> f64 {
        (((self.measure)(value) - self.first) / (self.last - self.first)).clamp(0.0, 1.0)
    }
}

/// Returns the highest quantile that a curve of `count` values shows.
pub(super) fn rarest(count: u64) -> f64 {
    let (last, _) = SHARES[SHARES.len() - 1];
    (1.0 - 1.0 / count as f64).min(last)
}

/// Returns the number of nines in a share: 1 for 90 %, 2 for 99 %.
pub(super) fn nines(share: f64) -> f64 {
    -(1.0 - share).log10()
}

/// Returns the smallest round step that covers `span` in at most [`PARTS`] intervals.
fn round_step(span: f64) -> f64 {
    let least = span / PARTS;
    let decade = 10f64.powf(least.log10().floor());
    let fits = |step: &f64| *step >= least * (1.0 - 1e-9);
    ROUND.into_iter().map(|digit| digit * decade).find(fits).unwrap_or(10.0 * decade)
}

fn ticks(step: f64, parts: f64, name: fn(f64) -> String) -> Vec<(f64, String)> {
    (0..=parts as u32).map(|part| f64::from(part) * step).map(|value| (value, name(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(axis: &Axis) -> Vec<&str> {
        axis.ticks.iter().map(|(_, name)| name.as_str()).collect()
    }

    #[test]
    fn amounts_end_at_the_round_number_above() {
        assert_eq!(names(&Axis::amounts(871_234.0, 1.0)), ["0", "200 k", "400 k", "600 k", "800 k", "1 M"]);
        assert_eq!(names(&Axis::amounts(0.83, 0.0)), ["0", "0.2", "0.4", "0.6", "0.8", "1"]);
        assert_eq!(names(&Axis::amounts(2.0, 1.0)), ["0", "1", "2"]);
    }

    #[test]
    fn seconds_end_where_the_run_does() {
        let axis = Axis::seconds(12.0);
        assert_eq!(names(&axis), ["0", "5", "10"]);
        assert!((axis.place(12.0) - 1.0).abs() < 1e-9);
    }

    #[test]
    fn durations_are_named_by_powers_of_ten_where_others_have_no_room() {
        assert_eq!(names(&Axis::durations(60e3, 900e3)), ["50 µs", "100 µs", "200 µs", "500 µs", "1 ms"]);
        assert_eq!(names(&Axis::durations(60e3, 900e6)), ["100 µs", "1 ms", "10 ms", "100 ms", "1 s"]);
        assert_eq!(names(&Axis::durations(0.0, 0.0)), ["1 µs", "2 µs"]);
    }

    #[test]
    fn each_nine_takes_the_same_room() {
        let axis = Axis::shares(10_000);
        assert_eq!(names(&axis), ["50 %", "90 %", "99 %", "99.9 %", "99.99 %"]);
        assert!((axis.place(0.99) - 0.5).abs() < 1e-9);
    }
}
