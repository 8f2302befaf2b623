//! Formats errors for people: joins an error with its causes, and turns the Rust values in rustls errors into words.
//!
//! The rewording works on text, because QUIC, HTTP and gRPC libraries pass such errors on as text.

/// rustls writes a value in debug format after each of these.
const BEFORE_VALUE: [&str; 8] = [
    "invalid peer certificate: ",
    "received fatal alert: ",
    "peer is incompatible: ",
    "peer misbehaved: ",
    "received corrupt message of type ",
    "keys may not be consistent: ",
    "received unexpected message: got ",
    "received unexpected handshake message: got ",
];

/// Formats an error and its causes as one line, separated by colons, with the values of rustls errors reworded.
///
/// A cause that only repeats the text before it is left out. So is tonic's "transport error", unless it is alone.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    let mut texts = vec![error.to_string()];
    texts.extend(causes.map(ToString::to_string));
    texts.retain(|text| text != "transport error");
    texts.dedup();
    if texts.is_empty() { error.to_string() } else { plain(&texts.join(": ")) }
}

/// Returns an error's text with values such as `Other(OtherError(CaUsedAsEndEntity))` replaced by words.
pub fn plain(text: &str) -> String {
    BEFORE_VALUE.iter().fold(text.to_owned(), |text, marker| {
        let mut parts = text.split(marker);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| text + marker + &reword(part))
    })
}

/// Rewords the value that `text` begins with, if any.
fn reword(text: &str) -> String {
    if !text.starts_with(|first: char| first.is_ascii_uppercase()) {
        return text.to_owned();
    }
    let (value, rest) = text.split_at(value_len(text));
    let inner = value.trim_start_matches("Other(").trim_start_matches("OtherError(");
    let name = inner.split(|letter: char| !letter.is_ascii_alphanumeric()).next().unwrap_or_default();
    words(name.trim_end_matches("Context")) + rest
}

/// Returns the length of the value at the start of `text`: a name, and any bracketed fields after it.
fn value_len(text: &str) -> usize {
    let mut depth = 0_usize;
    for (at, letter) in text.char_indices() {
        match letter {
            '(' | '{' => depth += 1,
            ')' | '}' if depth > 0 => depth -= 1,
            _ if depth > 0 || letter.is_ascii_alphanumeric() || text[at..].starts_with(" {") => {}
            _ => return at,
        }
    }
    text.len()
}

fn words(name: &str) -> String {
    let known = match name {
        "UnknownIssuer" => "no trusted CA has issued it",
        "BadSignature" => "its signature is wrong, or was made by another CA with the same name",
        "UnsupportedCertVersion" => "it is not X.509 version 3",
        "CaUsedAsEndEntity" => "it is a CA certificate",
        "EndEntityUsedAsCa" => "its issuer is not a CA",
        "BadEncoding" => "it is damaged",
        "UnknownCA" => "unknown CA",
        _ => "",
    };
    if !known.is_empty() {
        return known.to_owned();
    }
    let mut words = String::new();
    let mut follows_lower = false;
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && follows_lower {
            words.push(' ');
        }
        follows_lower = !letter.is_ascii_uppercase();
        words.push(letter.to_ascii_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats a chain of errors with these texts, the outermost first.
    fn chain_of(texts: &[&'static str]) -> String {
        let (root, contexts) = texts.split_last().expect("at least one text");
        let error = contexts.iter().rev().fold(anyhow::Error::msg(*root), |error, text| error.context(*text));
        error_chain(&*error)
    }

    #[test]
    fn causes_follow_the_error_in_order() {
        assert_eq!(chain_of(&["timed out"]), "timed out");
        assert_eq!(chain_of(&["request failed", "connect", "refused"]), "request failed: connect: refused");
    }

    #[test]
    fn repeated_and_generic_causes_are_left_out() {
        assert_eq!(chain_of(&["transport error", "connect", "connect", "refused"]), "connect: refused");
        assert_eq!(chain_of(&["transport error"]), "transport error");
    }

    #[test]
    fn rustls_values_in_causes_are_reworded() {
        assert_eq!(
            chain_of(&["connect", "received fatal alert: HandshakeFailure"]),
            "connect: received fatal alert: handshake failure"
        );
    }
}
