//! The crate against the mocks of the services, and the mocks against other vendors' clients.
#![cfg(test)]

mod addresses;
mod connections;
mod credentials;
mod fixture;
mod guard;
mod interop;
mod logins;
mod lookups;
mod messages;
mod native;
mod replies;
