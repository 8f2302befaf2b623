//! HTTPS to push services. Every wait and every response is bounded, and redirects are not followed.
//!
//! `net::https` does not fit: it calls any address, and its pool would open only one HTTP/2 connection to a host.
//! Both open their connections with `net::egress`.

mod connection;
mod connector;
mod lookups;
mod pool;

pub use self::lookups::Resolver;
pub(crate) use self::{
    connection::Reply,
    connector::{Connector, Peer},
    pool::{AccountLimits, Pool},
};
