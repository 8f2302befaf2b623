//! The data types of MQTT packets and properties. They are encoded without validation, and decoded strictly.

/// A description of how a packet violates the specification.
pub type Wrong = String;

/// Appends a Variable Byte Integer.
pub fn variable(mut value: u32, out: &mut Vec<u8>) {
    loop {
        let byte = (value & 0x7F) as u8;
        value >>= 7;
        out.push(byte | if value > 0 { 0x80 } else { 0 });
        if value == 0 {
            return;
        }
    }
}

/// Appends Binary Data: a two-byte length, then the bytes.
pub fn binary(bytes: &[u8], out: &mut Vec<u8>) {
    let len = u16::try_from(bytes.len()).expect("the value is too long for its length field");
    out.extend(len.to_be_bytes());
    out.extend(bytes);
}

/// Appends a string.
pub fn text(text: &str, out: &mut Vec<u8>) {
    binary(text.as_bytes(), out);
}

/// The unread bytes of a packet.
#[derive(Debug)]
pub(crate) struct Bytes<'a>(pub(crate) &'a [u8]);

impl<'a> Bytes<'a> {
    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], Wrong> {
        let (head, tail) = self.0.split_at_checked(len).ok_or("a packet that ends early")?;
        self.0 = tail;
        Ok(head)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Wrong> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn two(&mut self) -> Result<u16, Wrong> {
        let bytes = self.take(2)?;
        Ok(u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    pub(crate) fn four(&mut self) -> Result<u32, Wrong> {
        let bytes = self.take(4)?;
        Ok(u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    }

    pub(crate) fn binary(&mut self) -> Result<&'a [u8], Wrong> {
        let len = self.two()?;
        self.take(usize::from(len))
    }

    pub(crate) fn text(&mut self) -> Result<String, Wrong> {
        let text = std::str::from_utf8(self.binary()?).map_err(|_| "ill-formed UTF-8 [MQTT-1.5.4-1]")?;
        if text.contains('\0') {
            return Err("U+0000 in a string [MQTT-1.5.4-2]".to_owned());
        }
        Ok(text.to_owned())
    }

    pub(crate) fn variable(&mut self) -> Result<u32, Wrong> {
        let mut value = 0;
        for place in 0..4 {
            let byte = self.byte()?;
            value |= u32::from(byte & 0x7F) << (7 * place);
            if byte & 0x80 == 0 {
                if byte == 0 && place > 0 {
                    return Err(
                        "a Variable Byte Integer in more bytes than it needs [MQTT-1.5.5-1]".to_owned()
                    );
                }
                return Ok(value);
            }
        }
        Err("a Variable Byte Integer of more than four bytes".to_owned())
    }
}
