//! A minimal HTTP client for querying a node's state.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Result, ensure};

const LIMIT: Duration = Duration::from_secs(2);

/// The body that a node answers with; an error where it does not say 200.
pub(crate) fn get(address: SocketAddr, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, LIMIT)?;
    stream.set_read_timeout(Some(LIMIT))?;
    // Version 1.0: the answer ends with the connection, and comes in one piece.
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).unwrap_or_default();
    ensure!(status == "200", "http://{address}{path} responded with {status}: {body}");
    Ok(body.to_owned())
}

/// The value of a metric without labels; zero where it is not told yet.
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
