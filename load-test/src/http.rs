//! Reads a node's readiness and metrics.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use harness::http::Request;

/// Returns the body of the response. Fails unless the status is 200.
pub(crate) fn get(address: SocketAddr, path: &str) -> Result<String> {
    let response = Request::new(&format!("GET {path}")).send_blocking(address, None)?;
    ensure!(response.status() == 200, "http://{address}{path} responded with {response:?}");
    Ok(response.text())
}

/// Returns the value of a metric without labels, or 0 if it is absent.
pub(crate) fn metric(page: &str, name: &str) -> f64 {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok();
    page.lines().find_map(value).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_found_by_its_whole_name() {
        let page = "# TYPE writes summary\nwrites_sum 0.5\nwrites_count 17\nwrites_count_total 3\n";
        assert_eq!(metric(page, "writes_count"), 17.0);
        assert_eq!(metric(page, "writes"), 0.0);
    }
}
