//! [`Network`], a range of IP addresses in a setting.

use std::{fmt, net::IpAddr, str::FromStr};

use ipnet::IpNet;

/// A range of IP addresses, written in CIDR notation or as a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// Returns whether the range includes `ip`.
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.0.contains(&ip.to_canonical())
    }

    /// Returns whether the range is all of IPv4 or all of IPv6.
    pub fn is_everything(&self) -> bool {
        self.0.prefix_len() == 0
    }
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        let network = network
            .map_err(|_| format!("{text:?} is not a network: write it like 10.0.0.0/8 or fd00::/8"))?;
        if network != network.trunc() {
            return Err(format!(
                "{text:?} is ambiguous: write {} for the network, or {} for the host",
                network.trunc(),
                network.addr()
            ));
        }
        Ok(Self(network))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
