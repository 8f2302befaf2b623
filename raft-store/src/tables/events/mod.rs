//! Events. An app makes its [`choices`]; edges tell of [`connections`] and of what is published; all goes into its [`stream`].

pub(super) mod choices;
pub(super) mod connections;
pub(super) mod stream;
