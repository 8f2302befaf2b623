//! The types that settings can have, such as durations, sizes and addresses: how each is parsed from the file or the
//! environment, and printed as TOML.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use net::pem::CaSource;

use super::{LogFormat, LogLevel, Roles};

/// A value as the file or the environment gives it.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Raw {
    /// Text, and everything from the environment.
    Text(String),
    /// Numbers and booleans of the file, as written.
    Word(String),
    /// A list of the file.
    List(Vec<Raw>),
}

impl Raw {
    fn text(&self) -> Result<&str, String> {
        match self {
            Self::Text(text) | Self::Word(text) => Ok(text),
            Self::List(_) => Err("must be one value, not a list".to_owned()),
        }
    }

    /// The parts of a list; text is split at commas, because the environment has no lists.
    fn list(&self) -> Result<Vec<String>, String> {
        match self {
            Self::List(items) => items.iter().map(|item| item.text().map(str::to_owned)).collect(),
            Self::Text(text) | Self::Word(text) => Ok(text
                .split(',')
                .map(str::trim)
                .filter(|part| !part.is_empty())
                .map(str::to_owned)
                .collect()),
        }
    }
}

/// A type that settings have.
pub(super) trait Value: Sized {
    /// The name of the type in the configuration reference.
    const KIND: &'static str;
    /// Whether a node names a file of CA certificates, and the cluster stores its content.
    const IS_PEM: bool = false;

    /// Parses a value. The error says what was expected.
    fn read(raw: &Raw) -> Result<Self, String>;
    /// As TOML.
    fn print(&self) -> String;

    /// Returns the value as the cluster stores it, which is how an environment variable gives it.
    fn to_shared(&self) -> Result<String, String> {
        let printed = self.print();
        Ok(match printed.parse::<toml::Value>() {
            Ok(toml::Value::String(text)) => text,
            Ok(toml::Value::Array(items)) => {
                items.iter().filter_map(toml::Value::as_str).collect::<Vec<_>>().join(",")
            }
            _ => printed,
        })
    }

    /// Parses the result of [`Self::to_shared`].
    fn from_shared(text: &str) -> Result<Self, String> {
        Self::read(&Raw::Text(text.to_owned()))
    }
}

/// A number of bytes; `64MB` in the file. Units are powers of 1024.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// So many MiB.
    pub const fn mib(n: u64) -> Self {
        Self(n << 20)
    }

    /// For sizes of things in memory.
    pub fn as_usize(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

/// A certificate chain and its key, `CERT.pem:KEY.pem` in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct CertificatePair {
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Whether terminals must show a certificate, where they are asked for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// A connection without one is refused in the handshake.
    Required,
    /// One that is shown must be good.
    Optional,
}

/// What a verified client certificate says about the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientIdentity {
    /// Nothing: credentials are asked for all the same.
    None,
    /// Its common name is the terminal id.
    CommonName,
}

/// On which listeners every connection begins with a PROXY protocol header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct ProxyProtocol {
    pub tcp: bool,
    pub tls: bool,
    pub ws: bool,
    pub wss: bool,
}

macro_rules! number {
    ($($int:ty),*) => {$(
        impl Value for $int {
            const KIND: &'static str = "integer";

            fn read(raw: &Raw) -> Result<Self, String> {
                let text = raw.text()?.replace('_', "");
                text.parse().map_err(|_| format!("must be a whole number up to {}", <$int>::MAX))
            }

            fn print(&self) -> String {
                self.to_string()
            }
        }
    )*};
}
number!(u16, u32, u64, usize);

impl Value for f64 {
    const KIND: &'static str = "number";

    fn read(raw: &Raw) -> Result<Self, String> {
        raw.text()?.parse().map_err(|_| "must be a number, like 0.25".to_owned())
    }

    fn print(&self) -> String {
        self.to_string()
    }
}

impl Value for bool {
    const KIND: &'static str = "boolean";

    fn read(raw: &Raw) -> Result<Self, String> {
        match raw.text()? {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err("must be true or false".to_owned()),
        }
    }

    fn print(&self) -> String {
        self.to_string()
    }
}

impl Value for String {
    const KIND: &'static str = "string";

    fn read(raw: &Raw) -> Result<Self, String> {
        raw.text().map(str::to_owned)
    }

    fn print(&self) -> String {
        quote(self)
    }
}

impl Value for PathBuf {
    const KIND: &'static str = "path";

    fn read(raw: &Raw) -> Result<Self, String> {
        match raw.text()? {
            "" => Err("must be a path".to_owned()),
            text => Ok(text.into()),
        }
    }

    fn print(&self) -> String {
        quote(&self.to_string_lossy())
    }
}

impl Value for CaSource {
    const KIND: &'static str = PathBuf::KIND;
    const IS_PEM: bool = true;

    fn read(raw: &Raw) -> Result<Self, String> {
        PathBuf::read(raw).map(Self::File)
    }

    fn print(&self) -> String {
        self.file().map_or_else(|| quote("(from the cluster)"), Value::print)
    }

    fn to_shared(&self) -> Result<String, String> {
        Ok(CaSource::read(self).map_err(|error| error.to_string())?.to_pem())
    }

    fn from_shared(text: &str) -> Result<Self, String> {
        let source = Self::Cluster(text.into());
        match source.read() {
            Ok(_) => Ok(source),
            Err(_) => Err("must be whole CA certificates in PEM format, not the name of a file".to_owned()),
        }
    }
}

/// Empty text is "not set".
impl<T: Value> Value for Option<T> {
    const KIND: &'static str = T::KIND;
    const IS_PEM: bool = T::IS_PEM;

    fn read(raw: &Raw) -> Result<Self, String> {
        match raw {
            Raw::Text(text) if text.is_empty() => Ok(None),
            raw => T::read(raw).map(Some),
        }
    }

    fn print(&self) -> String {
        self.as_ref().map_or_else(|| quote(""), Value::print)
    }

    fn to_shared(&self) -> Result<String, String> {
        self.as_ref().map_or_else(|| Ok(String::new()), Value::to_shared)
    }

    fn from_shared(text: &str) -> Result<Self, String> {
        (!text.is_empty()).then(|| T::from_shared(text)).transpose()
    }
}

impl Value for Vec<String> {
    const KIND: &'static str = "list of strings";

    fn read(raw: &Raw) -> Result<Self, String> {
        raw.list()
    }

    fn print(&self) -> String {
        let items: Vec<_> = self.iter().map(|item| quote(item)).collect();
        format!("[{}]", items.join(", "))
    }
}

impl Value for SocketAddr {
    const KIND: &'static str = "address";

    fn read(raw: &Raw) -> Result<Self, String> {
        let text = raw.text()?;
        listen_address(text)
            .ok_or_else(|| "must be an IP address and a port, like 0.0.0.0:1883 or [::]:1883".to_owned())
    }

    fn print(&self) -> String {
        quote(&self.to_string())
    }
}

/// `IP:PORT`, `localhost:PORT`, or `:PORT` for every IPv4 address of this machine.
fn listen_address(text: &str) -> Option<SocketAddr> {
    if let Ok(address) = text.parse() {
        return Some(address);
    }
    let (host, port) = text.rsplit_once(':')?;
    let ip = match host {
        "" => Ipv4Addr::UNSPECIFIED,
        "localhost" => Ipv4Addr::LOCALHOST,
        _ => return None,
    };
    Some(SocketAddr::new(IpAddr::V4(ip), port.parse().ok()?))
}

/// Largest unit first, so that printing finds the shortest form.
const DURATION_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

impl Value for Duration {
    const KIND: &'static str = "duration";

    fn read(raw: &Raw) -> Result<Self, String> {
        parse_duration(raw.text()?)
    }

    fn print(&self) -> String {
        quote(&print_duration(*self))
    }
}

/// Reads `250ms`, `30s`, `5m`, `24h`, `7d`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let expected = || "must be a number with a unit: 250ms, 30s, 5m, 24h or 7d".to_owned();
    let (number, unit) = split_unit(text).ok_or_else(expected)?;
    let (_, ms) = DURATION_UNITS.into_iter().find(|(name, _)| *name == unit).ok_or_else(expected)?;
    number.checked_mul(ms).map(Duration::from_millis).ok_or_else(|| "is too long".to_owned())
}

/// The shortest exact form, to the millisecond.
pub fn print_duration(duration: Duration) -> String {
    let total = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    if total == 0 {
        return "0s".to_owned();
    }
    let unit = DURATION_UNITS.into_iter().find(|(_, ms)| total.is_multiple_of(*ms));
    unit.map_or_else(|| format!("{total}ms"), |(name, ms)| format!("{}{name}", total / ms))
}

const SIZE_UNITS: [(&str, u64); 4] = [("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

impl Value for ByteSize {
    const KIND: &'static str = "size";

    fn read(raw: &Raw) -> Result<Self, String> {
        parse_size(raw.text()?).map(Self)
    }

    fn print(&self) -> String {
        quote(&print_size(self.0))
    }
}

/// Reads `512B`, `64KB`, `64MB`, `2GB`, as bytes.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let expected = || "must be a number with a unit: 512B, 64KB, 64MB or 2GB (powers of 1024)".to_owned();
    let (number, unit) = split_unit(text).ok_or_else(expected)?;
    let name = unit.replace("iB", "B");
    let (_, bytes) = SIZE_UNITS.into_iter().find(|(unit, _)| *unit == name).ok_or_else(expected)?;
    number.checked_mul(bytes).ok_or_else(|| "is too large".to_owned())
}

/// The shortest exact form.
pub fn print_size(size: u64) -> String {
    let unit = SIZE_UNITS.into_iter().find(|(_, bytes)| size != 0 && size.is_multiple_of(*bytes));
    unit.map_or_else(|| "0B".to_owned(), |(name, bytes)| format!("{}{name}", size / bytes))
}

fn split_unit(text: &str) -> Option<(u64, &str)> {
    let at = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = text.split_at(at);
    Some((number.parse().ok()?, unit.trim()))
}

impl Value for Roles {
    const KIND: &'static str = "list of roles";

    fn read(raw: &Raw) -> Result<Self, String> {
        let mut roles = Self { control: false, edge: false };
        for role in raw.list()? {
            match role.as_str() {
                "control" => roles.control = true,
                "edge" => roles.edge = true,
                other => return Err(format!("has the unknown role {other:?}: expected control or edge")),
            }
        }
        Ok(roles)
    }

    fn print(&self) -> String {
        let names = [(self.control, "control"), (self.edge, "edge")];
        names.into_iter().filter(|(on, _)| *on).map(|(_, name)| name.to_owned()).collect::<Vec<_>>().print()
    }
}

/// Settings that are one of a few words.
macro_rules! words {
    ($($type:ident: $expected:literal, $($word:literal = $variant:ident),*;)*) => {$(
        impl Value for $type {
            const KIND: &'static str = $expected;

            fn read(raw: &Raw) -> Result<Self, String> {
                match raw.text()? {
                    $($word => Ok(Self::$variant),)*
                    _ => Err(concat!("must be ", $expected).to_owned()),
                }
            }

            fn print(&self) -> String {
                quote(match self {
                    $(Self::$variant => $word,)*
                })
            }
        }
    )*};
}
words! {
    LogFormat: "text or json", "text" = Text, "json" = Json;
    ClientAuth: "required or optional", "required" = Required, "optional" = Optional;
    ClientIdentity: "none or common-name", "none" = None, "common-name" = CommonName;
}

impl Value for Vec<CertificatePair> {
    const KIND: &'static str = "list of strings";

    fn read(raw: &Raw) -> Result<Self, String> {
        let pair = |text: String| {
            let (cert, key) =
                text.split_once(':').filter(|(cert, key)| !cert.is_empty() && !key.is_empty())?;
            Some(CertificatePair { cert: cert.into(), key: key.into() })
        };
        let pairs = raw.list()?.into_iter().map(pair).collect::<Option<Self>>();
        pairs.ok_or_else(|| "must be a list of \"CERT.pem:KEY.pem\"".to_owned())
    }

    fn print(&self) -> String {
        let pair = |pair: &CertificatePair| format!("{}:{}", pair.cert.display(), pair.key.display());
        self.iter().map(pair).collect::<Vec<_>>().print()
    }
}

impl Value for ProxyProtocol {
    const KIND: &'static str = "boolean, or list of listeners";

    fn read(raw: &Raw) -> Result<Self, String> {
        let all = |on| Self { tcp: on, tls: on, ws: on, wss: on };
        let mut found = all(false);
        for listener in raw.list()? {
            match listener.as_str() {
                "true" => found = all(true),
                "false" => {}
                "tcp" => found.tcp = true,
                "tls" => found.tls = true,
                "ws" => found.ws = true,
                "wss" => found.wss = true,
                _ => return Err("must be true, false, or a list of tcp, tls, ws and wss".to_owned()),
            }
        }
        Ok(found)
    }

    fn print(&self) -> String {
        let names = [(self.tcp, "tcp"), (self.tls, "tls"), (self.ws, "ws"), (self.wss, "wss")];
        let on: Vec<_> = names.into_iter().filter(|(on, _)| *on).map(|(_, name)| name.to_owned()).collect();
        match on.len() {
            0 => "false".to_owned(),
            4 => "true".to_owned(),
            _ => on.print(),
        }
    }
}

impl Value for LogLevel {
    const KIND: &'static str = "log filter";

    fn read(raw: &Raw) -> Result<Self, String> {
        let text = raw.text()?;
        match tracing_subscriber::EnvFilter::try_new(text) {
            Ok(_) if !text.is_empty() => Ok(Self(text.to_owned())),
            _ => Err("must be error, warn, info, debug or trace, or a filter like info,carillon::edge=debug"
                .to_owned()),
        }
    }

    fn print(&self) -> String {
        quote(&self.0)
    }
}

fn quote(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_survive_printing() {
        for text in ["250ms", "30s", "5m", "36h", "7d", "0s", "1500ms"] {
            assert_eq!(print_duration(parse_duration(text).expect(text)), text);
        }
        for text in ["512B", "64KB", "3MB", "2GB", "1025KB"] {
            let size = ByteSize::read(&Raw::Text(text.to_owned())).expect(text);
            assert_eq!(size.print(), quote(text));
        }
        assert_eq!(ByteSize::read(&Raw::Text("64MiB".to_owned())), Ok(ByteSize::mib(64)));
    }

    #[test]
    fn a_number_without_a_unit_is_no_duration_and_no_overflow_passes() {
        for text in ["30", "", "s", "-1s", "30 parsecs", "99999999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_proxy_protocol_is_on_for_all_listeners_or_for_some() {
        let read = |raw| ProxyProtocol::read(&raw);
        let all = ProxyProtocol { tcp: true, tls: true, ws: true, wss: true };
        assert_eq!(read(Raw::Word("true".to_owned())), Ok(all));
        assert_eq!(
            read(Raw::Text("ws, tls".to_owned())).map(|some| some.print()),
            Ok("[\"tls\", \"ws\"]".to_owned())
        );
        assert_eq!(read(Raw::Word("false".to_owned())), Ok(ProxyProtocol::default()));
        assert!(read(Raw::Text("udp".to_owned())).is_err());
    }

    #[test]
    fn a_certificate_comes_with_its_key() {
        let pairs = Vec::<CertificatePair>::read(&Raw::Text("a.pem:a.key,b.pem:b.key".to_owned()));
        assert_eq!(pairs.map(|pairs| pairs.print()), Ok("[\"a.pem:a.key\", \"b.pem:b.key\"]".to_owned()));
        assert!(Vec::<CertificatePair>::read(&Raw::Text("a.pem".to_owned())).is_err());
    }

    #[test]
    fn listen_addresses_may_leave_out_the_host() {
        assert_eq!(listen_address(":1883"), Some(SocketAddr::from(([0, 0, 0, 0], 1883))));
        assert_eq!(listen_address("localhost:1"), Some(SocketAddr::from(([127, 0, 0, 1], 1))));
        assert_eq!(listen_address("[::1]:1"), Some(SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 1))));
        for wrong in ["1883", "example.org:1883", "0.0.0.0:99999", ""] {
            assert_eq!(listen_address(wrong), None, "{wrong}");
        }
    }
}
