//! Determines where a call comes from, for the audit log.
//!
//! The node that is called sees the caller's address, and puts it into a header when it forwards the call. That header
//! is trusted only with a node's certificate, and only if that node wrote it. A node of version 0.1.0 forwards all
//! headers that its caller sent, and rewrites only the hop count. A node that writes the origin header therefore proves
//! it by writing the hop count with a leading zero.

use std::{net::SocketAddr, sync::Arc};

use cluster_proto::NodeId;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue};
use net::{
    identity::{Identity, Peer},
    tokens::fingerprint,
};
use rustls::pki_types::CertificateDer;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};

/// How often a call was passed on.
pub(crate) const HOPS_HEADER: &str = "carillon-hops";
/// The address, the node that saw it (`-`: the one that says so), and the fingerprint of an operator; spaces between.
const ORIGIN_HEADER: &str = "carillon-origin";

/// What a call came with. Nothing of it is read until somebody asks: most calls leave no record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arrival {
    peer: Option<SocketAddr>,
    chain: Option<Arc<Vec<CertificateDer<'static>>>>,
    told: Option<HeaderValue>,
}

/// Where a call comes from.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    pub address: Option<SocketAddr>,
    /// The node that was called, if it is another.
    pub via: Option<NodeId>,
    /// The fingerprint of an operator's certificate; empty: none was shown.
    pub certificate: String,
}

impl Arrival {
    pub(crate) fn of(headers: &HeaderMap, extensions: &Extensions) -> Self {
        let is_marked = || headers.get(HOPS_HEADER).is_some_and(|hops| hops.as_bytes().starts_with(b"0"));
        Self {
            peer: connection(extensions).and_then(TcpConnectInfo::remote_addr),
            chain: extensions.get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs),
            told: headers.get(ORIGIN_HEADER).filter(|_| is_marked()).cloned(),
        }
    }

    pub(crate) fn origin(&self) -> Origin {
        let seen = Origin { address: self.peer, ..Origin::default() };
        let Some(shown) = self.chain.as_ref().and_then(|chain| chain.first()) else { return seen };
        match Peer::from_certificate(shown) {
            Ok(Peer::Operator) => Origin { certificate: fingerprint(shown), ..seen },
            Ok(Peer::Node(Identity { node, .. })) => {
                let told = self.told.as_ref().and_then(|told| Origin::read(told.to_str().ok()?));
                let origin = told.unwrap_or(seen);
                Origin { via: origin.via.or(Some(node)), ..origin }
            }
            Err(_) => seen,
        }
    }
}

impl Origin {
    fn read(told: &str) -> Option<Self> {
        let mut words = told.split(' ');
        let address = words.next()?.parse().ok()?;
        let via = words.next()?.parse().ok();
        let certificate = words.next().filter(|word| word.len() == 16).unwrap_or_default().to_owned();
        Some(Self { address: Some(address), via: via.map(NodeId), certificate })
    }

    fn header(&self) -> Option<HeaderValue> {
        let via = self.via.map_or("-".to_owned(), |node| node.0.to_string());
        let told = format!("{} {via} {}", self.address?, self.certificate);
        told.trim_end().parse().ok()
    }
}

/// Tells the next node how often a call was passed on, and where it comes from, if that is of interest.
pub(crate) fn mark(headers: &mut HeaderMap, hops: u8, origin: Option<&Origin>) {
    headers.remove(ORIGIN_HEADER);
    let count = match origin.and_then(Origin::header) {
        Some(told) => {
            headers.insert(HeaderName::from_static(ORIGIN_HEADER), told);
            format!("0{hops}").parse().ok()
        }
        None => None,
    };
    headers.insert(HeaderName::from_static(HOPS_HEADER), count.unwrap_or_else(|| u16::from(hops).into()));
}

/// The connection of a call, without its certificates.
pub(crate) fn connection(extensions: &Extensions) -> Option<&TcpConnectInfo> {
    extensions
        .get::<TlsConnectInfo<TcpConnectInfo>>()
        .map(TlsConnectInfo::get_ref)
        .or_else(|| extensions.get())
}

#[cfg(test)]
mod tests {
    use net::{Roles, certs};
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    fn at(address: &str) -> Origin {
        Origin { address: address.parse().ok(), ..Origin::default() }
    }

    /// A call from 10.0.0.4 with these headers, and perhaps the certificate of node 4.
    fn origin(headers: &HeaderMap, is_node: bool) -> Origin {
        let directory = tempfile::tempdir().expect("directory");
        certs::write_authority(directory.path()).expect("authority");
        let node = certs::write_node(directory.path(), NodeId(4), Roles::BOTH, &[]).expect("node");
        let chain = is_node.then(|| Arc::new(vec![CertificateDer::from_pem_file(node.cert).expect("read")]));
        Arrival { peer: at("10.0.0.4:1").address, chain, ..Arrival::of(headers, &Extensions::new()) }.origin()
    }

    #[test]
    fn only_a_node_that_wrote_it_is_believed_about_an_address() {
        let mut headers = HeaderMap::new();
        mark(&mut headers, 1, Some(&at("[2001:db8::7]:9")));
        assert_eq!(origin(&headers, true), Origin { via: Some(NodeId(4)), ..at("[2001:db8::7]:9") });
        assert_eq!(origin(&headers, false), at("10.0.0.4:1"));
        // As a node of the first version hands it on.
        headers.insert(HOPS_HEADER, HeaderValue::from(2));
        assert_eq!(origin(&headers, true), Origin { via: Some(NodeId(4)), ..at("10.0.0.4:1") });
    }

    #[test]
    fn the_node_that_was_called_is_named_after_several_hops() {
        let first =
            Origin { via: Some(NodeId(9)), certificate: "0123456789abcdef".to_owned(), ..at("10.1.1.1:9") };
        let mut headers = HeaderMap::new();
        mark(&mut headers, 2, Some(&first));
        assert_eq!(origin(&headers, true), first);
    }
}
