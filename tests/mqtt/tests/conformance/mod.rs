//! Tests MQTT 3.1.1 and 5.0 clause by clause, against one `carillon dev --anonymous`.
//!
//! A test's name states its claim, and the comment above it cites the clauses (of 5.0, unless it says 3.1.1). Tests share
//! the server, so each uses its own client ids and topics. Their client can send any bytes, and prints the conversation
//! on failure. It decodes every packet strictly (`harness::packet`), so each test also checks what a server must never
//! send.
//!
//! To show that a message does not arrive, a test waits for a later one on the same path. Only keep alive, expiry and
//! will delay need timed waits.

mod auth;
mod connect;
mod copies;
mod devices;
mod disconnect;
mod flow_control;
mod malformed;
mod order;
mod others;
mod permissions;
mod properties;
mod publish;
mod qos2;
mod retained;
mod session;
mod shared;
mod subscribe;
mod topics;
mod unsubscribe;
mod utf8;
mod websocket;
mod will;

/// Where the tests of `devices` connect.
fn on_edges(test: impl FnOnce(&[std::net::SocketAddr])) {
    test(&[prelude::mqtt()]);
}

/// What the chapters are written with.
mod prelude {
    use std::sync::LazyLock;
    pub(crate) use std::time::{Duration, Instant};

    pub(crate) use harness::{
        BOTH, V5, V311, Version,
        build::{self, Connect, Publish, Will},
        client::Client,
        packet::{PUBACK, PUBCOMP, PUBREC, PUBREL, Packet},
        property::{self, Properties, id},
        site::dev,
        unique,
    };

    /// No Local.
    pub(crate) const NO_LOCAL: u8 = 0x04;
    /// Retain As Published.
    pub(crate) const AS_PUBLISHED: u8 = 0x08;
    /// Retain Handling 1.
    pub(crate) const ONLY_NEW: u8 = 0x10;
    /// Retain Handling 2.
    pub(crate) const NO_RETAINED: u8 = 0x20;

    /// Returns the MQTT address of the shared node.
    pub(crate) fn mqtt() -> std::net::SocketAddr {
        dev().mqtt(1)
    }

    /// Issues a credential with options of `carillon terminal credential`.
    pub(crate) fn credential_with(terminal: &str, options: &[&str]) -> String {
        dev().issue(&[&["terminal", "credential", terminal], options].concat())
    }

    /// A clean session.
    pub(crate) fn open(version: Version) -> Client {
        Client::open(mqtt(), version)
    }

    /// A session that lasts, with nothing in it.
    pub(crate) fn lasting(version: Version) -> Client {
        Client::open_with(mqtt(), &Connect::new(version, &unique("lasting")).resume()).0
    }

    /// Subscribes to a topic that has a retained message and takes what comes before it: everything that subscriptions
    /// made earlier had to get from what is retained.
    pub(crate) fn until_retained_fence(client: &mut Client) -> Vec<harness::packet::Publish> {
        static FENCE: LazyLock<String> = LazyLock::new(|| {
            let topic = unique("retained-fence");
            open(V311).retain(&topic, "retained fence", 1);
            topic
        });
        let packet = client.fresh();
        client.send(&build::subscribe(client.version, packet, &[(&FENCE, 1)], &[]));
        client.until("retained fence")
    }

    /// The same client again; it must find its session.
    pub(crate) fn resume(version: Version, id: &str) -> Client {
        let (client, connack) = Client::open_with(mqtt(), &Connect::new(version, id).resume());
        assert!(connack.session_present, "the session of {id} is there");
        client
    }
}
