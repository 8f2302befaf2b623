//! Validates web origins, and spells them as browsers do in the `Origin` header, so that edges can compare bytes.

use std::net::Ipv6Addr;

use tonic::Status;

use crate::{
    reason::Reason,
    services::validate::{too_much, wrong},
};

const ORIGINS_MAX: usize = 32;
const ORIGIN_LEN_MAX: usize = 256;

pub(in crate::services) fn read(given: &[String]) -> Result<Vec<String>, Status> {
    if given.len() > ORIGINS_MAX {
        return Err(too_much("origins", given.len(), ORIGINS_MAX, "origins"));
    }
    let mut origins = Vec::new();
    for (at, text) in given.iter().enumerate() {
        let field = format!("origins[{at}]");
        if text.len() > ORIGIN_LEN_MAX {
            return Err(too_much(&field, text.len(), ORIGIN_LEN_MAX, "bytes"));
        }
        let why = "write an origin as https://HOST[:PORT] in ASCII, without a path or wildcard; http is allowed only \
                   for loopback hosts";
        origins.push(normalise(text).ok_or_else(|| wrong(Reason::FieldInvalid, &field, why))?);
    }
    origins.sort();
    origins.dedup();
    Ok(origins)
}

fn normalise(text: &str) -> Option<String> {
    let text = text.strip_suffix('/').unwrap_or(text).to_ascii_lowercase();
    let (scheme, authority) = text.split_once("://")?;
    let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse::<u16>().ok()?)),
        None => (authority, None),
    };
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    };
    let host = match host.strip_prefix('[') {
        Some(rest) => format!("[{}]", rest.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?),
        None => host.split('.').all(is_label).then(|| host.to_owned())?,
    };
    let default_port = match scheme {
        "https" => 443,
        "http" if net::is_loopback_host(&host) => 80,
        _ => return None,
    };
    Some(match port.filter(|port| *port != default_port) {
        Some(port) => format!("{scheme}://{host}:{port}"),
        None => format!("{scheme}://{host}"),
    })
}
