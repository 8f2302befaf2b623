//! What the wakes of one push share, so that it is encoded once and not for each terminal.

use std::sync::{Arc, OnceLock};

use cluster_proto::{
    Message, MessageProperties,
    wake::{Address, Form, NOTIFICATION_TYPE, NativeApp, Overrides, WakeContent, WakeOptions},
};

use crate::{
    Envelope,
    template::{self, Template},
    texts::Texts,
};

/// A message, and how it is sent.
#[derive(Debug)]
pub struct Content {
    /// The message and its metadata.
    pub envelope: Envelope,
    /// The push's options.
    pub options: WakeOptions,
    overrides: Overrides,
    pub(crate) category: Option<String>,
    /// With the message, with a signal, and for each [`NativeApp`].
    texts: [OnceLock<Box<Texts>>; 4],
}

impl Content {
    /// Encodes nothing yet.
    pub fn new(envelope: Envelope, options: WakeOptions) -> Self {
        Self { envelope, options, overrides: Overrides::default(), category: None, texts: Default::default() }
    }

    /// Adds what few pushes have.
    #[must_use]
    pub fn with(self, overrides: Overrides, category: Option<String>) -> Self {
        Self { overrides, category, ..self }
    }

    /// Returns the content of a template for one terminal.
    ///
    /// If the filled text is too large for a wake, a sealed one becomes a signal, after which the library fetches the text.
    /// Any other gets the template's defaults, or is `None` if a variable has none.
    pub fn filled(&self, tags: &[(String, String)], address: &Address) -> Option<Self> {
        let with = |tags: &[(String, String)], form| {
            let message = Arc::new(template::fill(&self.envelope.message, tags));
            let content = Self::new(
                Envelope { message, ..self.envelope.clone() },
                WakeOptions { form, ..self.options.clone() },
            );
            content.with(self.overrides.clone(), self.category.clone())
        };
        let (form, unfilled) = (self.options.form, &self.envelope.message.payload);
        let filled = with(tags, form);
        // The template itself is known to fit.
        if filled.envelope.message.payload.len() <= unfilled.len()
            || filled.envelope.check_size(&self.options, &self.overrides).is_ok()
        {
            return Some(filled);
        }
        if form == Form::Sealed && !address.is_native() {
            return Some(with(tags, Form::Signal));
        }
        let has_defaults =
            Template::parse(unfilled).ok()?.keys().into_values().all(|has_default| has_default);
        has_defaults.then(|| with(&[], form))
    }

    /// Returns whether the wake for an address contains the message, and not only a signal.
    pub fn has_message_for(&self, address: &Address) -> bool {
        address.is_native() || self.options.form.for_address(address) != Form::Signal
    }

    /// Returns whether an address can be woken for this push. A native one can only show a notification, and must not get
    /// the text of a signal.
    pub fn is_fit_for(&self, address: &Address) -> bool {
        !address.is_native() || self.texts(address).notification.is_some()
    }

    pub(crate) fn texts(&self, address: &Address) -> &Texts {
        let Self { envelope, options, overrides, .. } = self;
        let native = address.target.native();
        let at = match native {
            None => usize::from(!self.has_message_for(address)),
            Some(NativeApp::Platform) => 2,
            Some(NativeApp::OneSignal) => 3,
        };
        self.texts[at].get_or_init(|| {
            Box::new(match native {
                None => envelope.texts(options, overrides, options.form.for_address(address)),
                Some(app) => envelope.native_texts(options, overrides, app),
            })
        })
    }
}

impl From<WakeContent> for Content {
    fn from(content: WakeContent) -> Self {
        let WakeContent {
            id,
            wave,
            time_ms,
            expires_at_ms,
            urgent,
            collapse_key,
            message,
            options,
            overrides,
            category,
        } = content;
        let message = Arc::new(message);
        let envelope = Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message };
        Self::new(envelope, options).with(overrides, category)
    }
}

/// Leaves out what no wake contains, so that the result is a few kilobytes at most.
impl From<&Content> for WakeContent {
    fn from(Content { envelope, options, overrides, category, .. }: &Content) -> Self {
        let Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message } = envelope.clone();
        let mut message = Message::clone(&message);
        let mut content_type = message.properties.content_type.take();
        if options.form == Form::Signal {
            (message.topic, message.payload) = Default::default();
            content_type.take_if(|name| name != NOTIFICATION_TYPE);
        }
        message.properties = MessageProperties { content_type, ..Default::default() };
        let (options, overrides, category) = (options.clone(), overrides.clone(), category.clone());
        Self { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message, options, overrides, category }
    }
}
