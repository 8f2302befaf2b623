//! Turns failures into short, fixed descriptions, so that equal failures can be counted.

use std::io;

/// Describes a return code of MQTT 3.1.1 or a reason code of MQTT 5. Their failure codes do not overlap.
pub(super) fn words(code: u8) -> String {
    let words = match code {
        1 | 0x84 => "protocol version not supported",
        2 | 0x85 => "client id not valid",
        3 | 0x88 => "server unavailable",
        4 | 0x86 => "bad user name or password",
        5 | 0x87 => "not authorized",
        0x81 => "malformed packet",
        0x82 => "protocol error",
        0x89 => "server busy",
        0x8A => "banned",
        0x8B => "server shutting down",
        0x8D => "keep alive time-out",
        0x8E => "session taken over",
        0x93 => "receive maximum exceeded",
        0x95 => "packet too large",
        0x96 => "message rate too high",
        0x97 => "quota exceeded",
        0x98 => "administrative action",
        0x9C | 0x9D => "use another server",
        0x9F => "connection rate exceeded",
        _ => return format!("reason 0x{code:02X}"),
    };
    words.to_owned()
}

/// Describes why a connection ended.
pub(super) fn of(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "closed by the broker".to_owned(),
        io::ErrorKind::AddrNotAvailable => {
            "no local port is free; use more --target addresses or more --processes".to_owned()
        }
        // Leaves out the OS error number.
        kind if error.raw_os_error().is_some() => kind.to_string(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_a_kind_are_counted_together() {
        let reset = io::Error::from_raw_os_error(104);
        assert_eq!(of(&reset), "connection reset");
        assert_eq!(of(&io::ErrorKind::UnexpectedEof.into()), "closed by the broker");
        assert_eq!(of(&io::Error::other(words(5))), words(0x87));
    }
}
