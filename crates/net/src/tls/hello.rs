//! Parses a ClientHello before rustls does. This is needed because rustls ignores the record size that a client
//! requests, refuses a server name with a port, and does not report what a client offered.

use std::fmt;

use rustls::{CipherSuite, NamedGroup, SignatureScheme};

const CHANGE_CIPHER_SPEC: u8 = 20;
const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const RECORD_HEADER_LEN: usize = 5;
const RECORD_LEN_MAX: usize = 16 * 1024;
/// The limit of rustls for a handshake message.
const MESSAGE_LEN_MAX: usize = 0xFFFF;
/// The most bytes that are received for a ClientHello, including record headers.
const RECEIVED_LEN_MAX: usize = 80 * 1024;
/// The most items of a list, or bytes of the server name, that a log line shows.
const SHOWN_MAX: usize = 64;

pub(super) const SERVER_NAME: u16 = 0;
const MAX_FRAGMENT_LENGTH: u16 = 1;
const SUPPORTED_GROUPS: u16 = 10;
const SIGNATURE_ALGORITHMS: u16 = 13;
const RECORD_SIZE_LIMIT: u16 = 28;
const SUPPORTED_VERSIONS: u16 = 43;

/// Why the first bytes of a connection are not a ClientHello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoHello {
    /// The bytes belong to another protocol.
    NotTls,
    /// The hello has the format of SSL 2.
    Ssl2,
    /// The hello is malformed or too long.
    Malformed,
}

/// Collects the records of a ClientHello.
#[derive(Debug, Default)]
pub struct HelloReader {
    received: Vec<u8>,
    /// The length of the complete records in `received` that have been parsed.
    consumed: usize,
    message: Vec<u8>,
}

/// The parameters that a client offers in its ClientHello.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// The handshake message, without record headers.
    pub(super) message: Vec<u8>,
    pub(super) versions: Vec<u16>,
    pub(super) suites: Vec<u16>,
    groups: Vec<u16>,
    signatures: Vec<u16>,
    server_name: Option<Vec<u8>>,
    pub(super) fragment_len: Option<usize>,
}

impl HelloReader {
    /// Adds bytes from the client. Returns `None` until the ClientHello is complete.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Option<Hello>, NoHello> {
        self.received.extend_from_slice(bytes);
        loop {
            let mut rest = Cursor(&self.received[self.consumed..]);
            let kind = match *rest.0 {
                // A client may send ChangeCipherSpec before its second hello.
                [kind @ (HANDSHAKE | CHANGE_CIPHER_SPEC), 3, _, ..] => kind,
                [0x80..=0xFF, _, CLIENT_HELLO, ..] => return Err(NoHello::Ssl2),
                [_, _, _, ..] => return Err(NoHello::NotTls),
                _ => return Ok(None),
            };
            let Some(len) = rest.take(3).and_then(|_| rest.number(2)) else { return Ok(None) };
            let end = self.consumed + RECORD_HEADER_LEN + len;
            if len > RECORD_LEN_MAX || end > RECEIVED_LEN_MAX {
                return Err(NoHello::Malformed);
            }
            let Some(fragment) = rest.take(len) else { return Ok(None) };
            self.consumed = end;
            if kind == HANDSHAKE {
                self.message.extend_from_slice(fragment);
            }
            let mut message = Cursor(&self.message);
            match (message.take(1), message.number(3)) {
                (Some([CLIENT_HELLO]), Some(len @ ..=MESSAGE_LEN_MAX)) if message.0.len() >= len => {
                    return Hello::parse(&self.message).map(Some).ok_or(NoHello::Malformed);
                }
                (Some([CLIENT_HELLO]), None | Some(..=MESSAGE_LEN_MAX)) | (None, _) => {}
                _ => return Err(NoHello::Malformed),
            }
        }
    }

    /// Whether the client has sent nothing.
    pub fn is_empty(&self) -> bool {
        self.received.is_empty()
    }

    /// Returns all received bytes.
    pub(super) fn into_received(self) -> Vec<u8> {
        self.received
    }

    /// Returns all received bytes, with `message` in place of the ClientHello.
    pub(super) fn into_received_with(self, message: &[u8]) -> Vec<u8> {
        let mut records = Vec::new();
        for fragment in message.chunks(RECORD_LEN_MAX) {
            records.extend([HANDSHAKE, 3, 3]);
            records.extend((fragment.len() as u16).to_be_bytes());
            records.extend(fragment);
        }
        records.extend(&self.received[self.consumed..]);
        records
    }
}

impl Hello {
    /// Parses a ClientHello, and leaves the validation of extensions to rustls.
    fn parse(message: &[u8]) -> Option<Self> {
        let Parts { version, suites, extensions } = Parts::of(message)?;
        let message = message.to_vec();
        let suites = codes(Some(suites));
        let mut hello = Self { message, versions: vec![version], suites, ..Self::default() };
        for Extension { kind, body, .. } in extensions {
            let mut body = Cursor(body);
            match kind {
                SERVER_NAME => {
                    hello.server_name = body.take(3).and_then(|_| body.list(2)).map(<[u8]>::to_vec);
                }
                SUPPORTED_GROUPS => hello.groups = codes(body.list(2)),
                SIGNATURE_ALGORITHMS => hello.signatures = codes(body.list(2)),
                SUPPORTED_VERSIONS => hello.versions = codes(body.list(1)),
                // RFC 6066, section 4.
                MAX_FRAGMENT_LENGTH => {
                    hello.limit(body.number(1).filter(|code| (1..=4).contains(code)).map(|code| 256 << code));
                }
                // RFC 8449. In TLS 1.3 the limit includes the byte of the content type.
                RECORD_SIZE_LIMIT => hello.limit(body.number(2).filter(|len| *len >= 64).map(|len| len - 1)),
                _ => {}
            }
        }
        Some(hello)
    }

    fn limit(&mut self, len: Option<usize>) {
        self.fragment_len =
            self.fragment_len.into_iter().chain(len).filter(|len| *len < RECORD_LEN_MAX).min();
    }

    /// Returns the most plaintext bytes per record, if the client requests less than the standard allows.
    pub fn fragment_len(&self) -> Option<usize> {
        self.fragment_len
    }

    /// Returns the host if the server name is `host:port`, or an IPv6 address in brackets.
    pub(super) fn host_before_port(&self) -> Option<&str> {
        let name = std::str::from_utf8(self.server_name.as_ref()?).ok()?;
        if name.starts_with('[') && name.ends_with(']') {
            return Some(name);
        }
        let (host, port) = name.rsplit_once(':')?;
        port.parse::<u16>().is_ok().then_some(host.strip_suffix('.').unwrap_or(host))
    }
}

impl fmt::Display for Hello {
    /// Formats the offer as one line of bounded length.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_list(f, "versions", &self.versions, |code| {
            ["SSL 3.0", "TLS 1.0", "TLS 1.1", "TLS 1.2", "TLS 1.3"]
                .get(usize::from(code.checked_sub(0x0300)?))
                .copied()
        })?;
        write_list(f, "; cipher suites", &self.suites, |code| CipherSuite::from(code).as_str())?;
        write_list(f, "; groups", &self.groups, |code| NamedGroup::from(code).as_str())?;
        write_list(f, "; signatures", &self.signatures, |code| SignatureScheme::from(code).as_str())?;
        if let Some(name) = &self.server_name {
            write!(f, "; server name {}", name[..name.len().min(SHOWN_MAX)].escape_ascii())?;
        }
        self.fragment_len.map_or(Ok(()), |len| write!(f, "; records up to {len} bytes"))
    }
}

fn write_list(
    f: &mut fmt::Formatter<'_>,
    title: &str,
    codes: &[u16],
    name: impl Fn(u16) -> Option<&'static str>,
) -> fmt::Result {
    f.write_str(title)?;
    for (index, code) in codes.iter().take(SHOWN_MAX).enumerate() {
        f.write_str(if index == 0 { " " } else { ", " })?;
        match name(*code) {
            Some(name) => f.write_str(name)?,
            None => write!(f, "{code:#06x}")?,
        }
    }
    match codes.len() {
        0 => f.write_str(" none"),
        1..=SHOWN_MAX => Ok(()),
        len => write!(f, " and {} more", len - SHOWN_MAX),
    }
}

fn codes(list: Option<&[u8]>) -> Vec<u16> {
    list.unwrap_or_default().as_chunks().0.iter().copied().map(u16::from_be_bytes).collect()
}

/// The structure of a ClientHello (RFC 8446, section 4.1.2).
pub(super) struct Parts<'a> {
    version: u16,
    suites: &'a [u8],
    pub(super) extensions: Vec<Extension<'a>>,
}

pub(super) struct Extension<'a> {
    pub(super) kind: u16,
    /// The offset of the extension's type within the message.
    pub(super) offset: usize,
    body: &'a [u8],
}

impl<'a> Parts<'a> {
    /// Parses the ClientHello at the start of `messages`.
    pub(super) fn of(messages: &'a [u8]) -> Option<Self> {
        let mut body = Cursor(Cursor(messages.strip_prefix(&[CLIENT_HELLO])?).list(3)?);
        let len = 4 + body.0.len();
        let version = body.number(2)? as u16;
        let (_random, _session) = (body.take(32)?, body.list(1)?);
        let (suites, _compressions) = (body.list(2)?, body.list(1)?);
        let mut list = Cursor(if body.0.is_empty() { &[] } else { body.list(2)? });
        let mut extensions = Vec::new();
        while !list.0.is_empty() {
            let offset = len - body.0.len() - list.0.len();
            extensions.push(Extension { offset, kind: list.number(2)? as u16, body: list.list(2)? });
        }
        Some(Self { version, suites, extensions })
    }
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self, len: usize) -> Option<usize> {
        Some(self.take(len)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }

    /// Reads a vector whose length prefix has `prefix_len` bytes.
    fn list(&mut self, prefix_len: usize) -> Option<&'a [u8]> {
        let len = self.number(prefix_len)?;
        self.take(len)
    }
}
