//! Serves clients that send `host:port` as the server name, which rustls refuses without an option to allow it.
//!
//! rustls is given the ClientHello with the type of that extension changed to a private one, which it ignores. The
//! handshake authenticates the bytes that the client sent, so the type is changed back wherever the transcript is used:
//! in its hash, and in the client's signature of TLS 1.2. If that were missed anywhere, the handshake would fail. Other
//! connections use none of this.

use std::{
    borrow::Cow,
    sync::{Arc, LazyLock},
};

use rustls::{
    CipherSuiteCommon, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite,
    client::danger::HandshakeSignatureValid,
    crypto::{
        CryptoProvider,
        hash::{Context, Hash, HashAlgorithm, Output},
    },
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::hello::{Parts, SERVER_NAME};

/// An extension type in the range for private use.
const HIDDEN: u16 = 0xFF53;

/// Returns the ClientHello with its server name hidden, or `None` if [`restore`] would not return the same bytes.
pub(super) fn hide(hello: &[u8]) -> Option<Vec<u8>> {
    let hidden = retype(hello, SERVER_NAME, HIDDEN)?;
    (*restore(&hidden) == *hello).then_some(hidden)
}

/// Returns the handshake messages as the client sent them.
fn restore(messages: &[u8]) -> Cow<'_, [u8]> {
    retype(messages, HIDDEN, SERVER_NAME).map_or(Cow::Borrowed(messages), Cow::Owned)
}

fn retype(messages: &[u8], from: u16, to: u16) -> Option<Vec<u8>> {
    let offset = Parts::of(messages)?.extensions.iter().find(|extension| extension.kind == from)?.offset;
    let mut changed = messages.to_vec();
    changed.get_mut(offset..offset + 2)?.copy_from_slice(&to.to_be_bytes());
    Some(changed)
}

/// Returns the usual provider, but with hashes that restore the ClientHello first.
pub(super) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let mut provider = Arc::unwrap_or_clone(crate::provider());
        provider.cipher_suites = provider.cipher_suites.iter().copied().map(restoring_suite).collect();
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}

/// Leaks the new suite, because rustls needs a static reference. This is called once per suite.
fn restoring_suite(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let common = |common: &CipherSuiteCommon| CipherSuiteCommon {
        hash_provider: Box::leak(Box::new(RestoringHash(common.hash_provider))),
        ..*common
    };
    match suite {
        SupportedCipherSuite::Tls12(suite) => {
            SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite {
                common: common(&suite.common),
                ..*suite
            })))
        }
        SupportedCipherSuite::Tls13(suite) => {
            SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite {
                common: common(&suite.common),
                ..*suite
            })))
        }
    }
}

struct RestoringHash(&'static dyn Hash);

impl Hash for RestoringHash {
    fn start(&self) -> Box<dyn Context> {
        Box::new(RestoringContext(self.0.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        self.0.hash(&restore(data))
    }

    fn output_len(&self) -> usize {
        self.0.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.0.algorithm()
    }
}

struct RestoringContext(Box<dyn Context>);

impl Context for RestoringContext {
    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Self(self.0.fork()))
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }

    /// This relies on rustls passing whole messages.
    fn update(&mut self, data: &[u8]) {
        self.0.update(&restore(data));
    }
}

/// In TLS 1.2 a client signs the messages themselves, not their hash.
#[derive(Debug)]
pub(super) struct RestoringVerifier(pub(super) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for RestoringVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(certificate, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(&restore(message), certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
