//! What the wakes of one push share, so that it is encoded once and not for each terminal.

use std::sync::{Arc, OnceLock};

use cluster_proto::{
    Message, MessageProperties,
    wake::{Address, Form, NOTIFICATION_TYPE, WakeContent, WakeOptions},
};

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

impl From<WakeContent> for Content {
    fn from(content: WakeContent) -> Self {
        let WakeContent { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message, options } =
            content;
        let message = Arc::new(message);
        Self::new(Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message }, options)
    }
}

/// Leaves out what no wake contains, so that the result is a few kilobytes at most.
impl From<&Content> for WakeContent {
    fn from(Content { envelope, options, .. }: &Content) -> Self {
        let Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message } = envelope.clone();
        let mut message = Message::clone(&message);
        let mut content_type = message.properties.content_type.take();
        if options.form == Form::Signal {
            (message.topic, message.payload) = Default::default();
            content_type.take_if(|name| name != NOTIFICATION_TYPE);
        }
        message.properties = MessageProperties { content_type, ..Default::default() };
        Self { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message, options: options.clone() }
    }
}
