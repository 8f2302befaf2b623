//! Hides the gauges of things that no longer exist. The recorder cannot remove a series, so its owner sets it to NaN.

/// Returns the recorder's text without such series, and without the metrics that have no other.
pub(super) fn omit(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    for metric in text.split_inclusive("\n\n") {
        let lines = metric.split_inclusive('\n').filter(|line| !line.ends_with(" NaN\n"));
        if lines.clone().any(|line| !line.starts_with(['#', '\n'])) {
            kept.extend(lines);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use metrics::{gauge, with_local_recorder};
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn a_gauge_that_is_set_to_nan_disappears() {
        let recorder = PrometheusBuilder::new().build_recorder();
        with_local_recorder(&recorder, || {
            gauge!("connected", "bridge" => "kept").set(0.0);
            gauge!("connected", "bridge" => "removed").set(f64::NAN);
            gauge!("alone").set(f64::NAN);
        });
        assert_eq!(
            omit(&recorder.handle().render()),
            "# TYPE connected gauge\nconnected{bridge=\"kept\"} 0\n\n"
        );
    }
}
