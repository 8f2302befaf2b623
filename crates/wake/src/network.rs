//! Which IP addresses an endpoint may lead to.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Returns whether `ip` is a unicast address of the public internet, by IANA's special-purpose registries.
pub fn is_public(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => is_public_v4(ip),
        IpAddr::V6(ip) => is_public_v6(ip),
    }
}

fn is_public_v4(ip: Ipv4Addr) -> bool {
    let is_reserved = matches!(
        ip.octets(),
        [0 | 224..=255, ..] // This network, multicast and future use.
            | [100, 64..=127, ..] // Carrier-grade NAT.
            | [192, 0, 0, _] // Protocol assignments.
            | [192, 88, 99, _] // 6to4 relays.
            | [198, 18..=19, ..] // Benchmarking.
    );
    !(is_reserved || ip.is_private() || ip.is_loopback() || ip.is_link_local() || ip.is_documentation())
}

fn is_public_v6(ip: Ipv6Addr) -> bool {
    match ip.segments() {
        // NAT64 is how a node without IPv4 reaches most services.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            is_public_v4((u32::from(high) << 16 | u32::from(low)).into())
        }
        // Protocol assignments with Teredo, documentation, and 6to4.
        [0x2001, 0..=0x1ff | 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] | [0x2002, ..] => false,
        [first, ..] => first >> 13 == 1,
    }
}
