//! Reads the message of a push, in one of its languages, and the provenance that is stored beside it.

use std::borrow::Cow;

use cluster_proto::{
    Audience, Message,
    command::Translation,
    provenance::{Provenance, WrittenAudience},
};

use super::{Home, PushSets};
use crate::storage::{
    bundled_messages,
    db::{Read, read},
    error::StoreError,
    keys,
};

impl PushSets {
    /// Returns the message. If the push was opened by a wave's id, the message has that wave's text.
    pub(crate) fn message(&self, tables: &impl Read) -> Result<Option<Message>, StoreError> {
        self.message_in(tables, self.part.text())
    }

    /// Returns the message with one of its translations, or with its default text.
    pub(in crate::push) fn message_in(
        &self,
        tables: &impl Read,
        text: Option<u8>,
    ) -> Result<Option<Message>, StoreError> {
        let message = self.default_message(tables)?;
        let Some(text) = text else { return Ok(message) };
        let translation = read::<Translation>(tables, &keys::translation(self.id, text))?;
        Ok(message
            .zip(translation)
            .map(|(message, Translation { payload, .. })| Message { payload, ..message }))
    }

    pub(crate) fn provenance(&self, tables: &impl Read) -> Result<Option<Provenance<'static>>, StoreError> {
        let Home::Bundle { messages } = self.home else { return read(tables, &keys::provenance(self.id)) };
        let key = keys::payload(messages);
        tables
            .with_value(&key, |row| bundled_messages::find_provenance(&key, row, self.id))?
            .unwrap_or(Ok(None))
    }

    pub(in crate::push) fn is_to_all(&self, tables: &impl Read) -> Result<bool, StoreError> {
        let all = WrittenAudience::Whole(Cow::Owned(Audience::All));
        Ok(self.provenance(tables)?.is_some_and(|provenance| provenance.request.audience == all))
    }

    fn default_message(&self, tables: &impl Read) -> Result<Option<Message>, StoreError> {
        let Home::Bundle { messages: last } = self.home else {
            return read(tables, &keys::payload(self.id));
        };
        let key = keys::payload(last);
        tables.with_value(&key, |row| bundled_messages::find(&key, row, self.id))?.transpose()
    }
}
