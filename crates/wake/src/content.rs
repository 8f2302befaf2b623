//! What the wakes of one push share, so that it is encoded once and not for each terminal.

use std::sync::OnceLock;

use cluster_proto::wake::{Address, Form, WakeOptions};

use crate::{Envelope, texts::Texts};

/// A message, and how it is sent.
#[derive(Debug)]
pub struct Content {
    /// The message and its metadata.
    pub envelope: Envelope,
    /// The push's options.
    pub options: WakeOptions,
    with_message: OnceLock<Texts>,
    with_signal: OnceLock<Texts>,
}

impl Content {
    /// Encodes nothing yet.
    pub fn new(envelope: Envelope, options: WakeOptions) -> Self {
        Self { envelope, options, with_message: OnceLock::new(), with_signal: OnceLock::new() }
    }

    /// Returns whether the wake for an address contains the message, and not only a signal.
    pub fn has_message_for(&self, address: &Address) -> bool {
        self.options.form.for_address(address) != Form::Signal
    }

    pub(crate) fn texts(&self, address: &Address) -> &Texts {
        let cached = if self.has_message_for(address) { &self.with_message } else { &self.with_signal };
        cached.get_or_init(|| self.envelope.texts(&self.options, self.options.form.for_address(address)))
    }
}
