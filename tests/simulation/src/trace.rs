//! The trace of a run: a hash of everything that was sent or stored and when, and on request a line for each event.

use std::fmt::Debug;

use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::scheduler::{Micros, SECOND};

/// A longer line loses its middle, because the end has the result of a command.
const LINE_LEN_MAX: usize = 400;
const END_LEN: usize = 120;

#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(crate) hash: u64,
    /// `None` unless the run is recorded.
    pub(crate) lines: Option<Vec<String>>,
}

impl Trace {
    pub(crate) fn mix(&mut self, now: Micros, bytes: &[u8]) {
        self.hash = xxh3_64_with_seed(bytes, self.hash ^ now);
    }

    /// Adds a frame as it would be sent.
    pub(crate) fn mix_frame(&mut self, now: Micros, frame: &impl Serialize) {
        self.mix(now, &cluster_proto::codec::encode_value(frame).expect("frames can be encoded"));
    }

    pub(crate) fn note(&mut self, now: Micros, text: impl FnOnce() -> String) {
        let Some(lines) = &mut self.lines else { return };
        let mut line = format!("{:>3}.{:06}  {}", now / SECOND, now % SECOND, text());
        if line.len() > LINE_LEN_MAX {
            let [from, to] = [LINE_LEN_MAX, line.len()].map(|len| line.floor_char_boundary(len - END_LEN));
            line.replace_range(from..to, "…");
        }
        lines.push(line);
    }
}

/// Formats a frame or a command without padding, and without fields that are empty.
pub(crate) fn brief(value: &impl Debug) -> String {
    const EMPTY: [&str; 4] = [": None", ": []", ": false", ": AppId(1)"];
    let text = format!("{value:?}").replace(crate::message::PADDING, "");
    let mut kept = String::new();
    for part in text.split_inclusive([',', '{', '}']) {
        let (field, end) = part.split_at(part.len() - usize::from(part.ends_with([',', '}'])));
        match EMPTY.iter().any(|empty| field.trim_end().ends_with(empty)) {
            true if end == "}" => kept.push_str(" }"),
            true => {}
            false => kept.push_str(part),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_keeps_its_beginning_and_its_result() {
        let mut trace = Trace { hash: 0, lines: Some(Vec::new()) };
        trace.note(0, || format!("entry 1: {} ⇒ Done", "→".repeat(LINE_LEN_MAX)));
        let line = &trace.lines.unwrap()[0];
        assert!(
            line.contains("entry 1") && line.ends_with("⇒ Done") && line.len() < LINE_LEN_MAX + 8,
            "{line}"
        );
    }

    #[test]
    fn empty_fields_are_left_out() {
        let will = harness::packet::Connack { session_present: false, reason: 3, properties: Vec::new() };
        assert_eq!(brief(&will), "Connack { reason: 3, }");
    }
}
