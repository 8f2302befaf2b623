//! An app's account at a service. Each service's module builds its requests and interprets its replies.

mod apns;
mod attempt;
mod fcm;
mod federation;
mod grant;
mod oauth;
mod replies;
mod web_push;
mod webhook;

use std::{fmt, sync::Arc};

use cluster_proto::wake::{AddressRow, Target, Unwakeable};

pub use self::webhook::Receiver;
use self::{
    apns::{Apns, Environment, Signer},
    attempt::Attempt,
    fcm::Fcm,
    federation::Federation,
    oauth::{Login, OAuth},
    web_push::WebPush,
};
use crate::{
    Content, Invalid, Response, Verdict,
    credentials::{Stored, invalid_key},
    endpoint::Endpoint,
    keys::{EcKey, RsaKey},
    transport::{AccountLimits, Connector, Peer, Pool},
};

pub(crate) struct Urls {
    pub(crate) fcm: Endpoint,
    pub(crate) oauth: Endpoint,
    pub(crate) sts: Endpoint,
    pub(crate) iam: Endpoint,
    pub(crate) apns: Endpoint,
    pub(crate) apns_sandbox: Endpoint,
}

/// Sends wakes. Clones share tokens and connections, so keep one for as long as the credentials are unchanged.
#[derive(Clone)]
pub struct Account {
    kind: Kind,
    collapse_visible: bool,
}

#[derive(Clone)]
enum Kind {
    WebPush(Arc<WebPush>),
    Fcm(Arc<Fcm>),
    Apns(Arc<Apns>),
    Webhook(Arc<Receiver>),
}

/// A server of Google or Apple.
struct Server {
    url: Endpoint,
    pool: Arc<Pool>,
}

impl Account {
    pub(crate) fn new(
        stored: Stored,
        connector: &Arc<Connector>,
        urls: &Urls,
        collapse_visible: bool,
    ) -> Result<Self, Invalid> {
        let limits = Arc::new(AccountLimits::default());
        let server = |url: &Endpoint| Server {
            url: url.clone(),
            pool: Pool::new(connector, url, Peer::Configured, &limits),
        };
        let ec_key = |key: &str| EcKey::read(key.as_bytes()).map_err(invalid_key);
        let kind = match stored {
            Stored::WebPush { subject, key } => {
                Kind::WebPush(Arc::new(WebPush::new(subject, ec_key(&key)?, connector.clone(), limits)))
            }
            Stored::Fcm { project, email, key_id, key } => {
                let key = RsaKey::read(&key).map_err(invalid_key)?;
                let oauth = OAuth::new(Login::Key { server: server(&urls.oauth), email, key_id, key });
                Kind::Fcm(Arc::new(Fcm { server: server(&urls.fcm), project, oauth }))
            }
            Stored::Federated(account) => {
                let project = account.project.clone();
                let login =
                    Login::Federated(Federation { sts: server(&urls.sts), iam: server(&urls.iam), account });
                Kind::Fcm(Arc::new(Fcm { server: server(&urls.fcm), project, oauth: OAuth::new(login) }))
            }
            Stored::Apns { key_id, team_id, topic, key, sandbox } => {
                let signer =
                    |key_id, key: &str| Ok(Arc::new(Signer::new(ec_key(key)?, key_id, team_id.clone())));
                let main: Arc<Signer> = signer(key_id, &key)?;
                let other = sandbox
                    .map_or_else(|| Ok::<_, Invalid>(Arc::clone(&main)), |it| signer(it.key_id, &it.key))?;
                Kind::Apns(Arc::new(Apns {
                    production: Environment { server: server(&urls.apns), signer: main },
                    sandbox: Environment { server: server(&urls.apns_sandbox), signer: other },
                    topic,
                }))
            }
            Stored::Webhook { url, secret, .. } => Kind::Webhook(Arc::new(Receiver { url, secret })),
        };
        Ok(Self { kind, collapse_visible })
    }

    /// Returns the receiver, if this is an app's webhook. Such an account does not [send](Self::send).
    pub fn receiver(&self) -> Option<&Arc<Receiver>> {
        if let Kind::Webhook(receiver) = &self.kind { Some(receiver) } else { None }
    }

    /// Makes one attempt. A request takes at most 20 seconds; with logins, an attempt makes up to six.
    pub async fn send(&self, to: &AddressRow, content: &Content, now_ms: u64) -> Response {
        let attempt = match Attempt::new(to, content, now_ms) {
            Ok(attempt) => Attempt { collapse_visible: self.collapse_visible, ..attempt },
            Err(response) => return response,
        };
        let (Ok(response) | Err(response)) = match (&self.kind, to.address.target.bare()) {
            (Kind::WebPush(web), Target::WebPush(url)) => web.send(url, &attempt).await,
            (Kind::Fcm(fcm), Target::FcmToken(token)) => fcm.send("token", token, &attempt).await,
            (Kind::Fcm(fcm), Target::FcmInstallation(id)) => fcm.send("fid", id, &attempt).await,
            (Kind::Apns(apns), Target::Apns(token)) => apns.send(&apns.production, token, &attempt).await,
            (Kind::Apns(apns), Target::ApnsSandbox(token)) => apns.send(&apns.sandbox, token, &attempt).await,
            _ => Err(Verdict::Failed(Unwakeable::NoService).because("the address is for another service")),
        };
        response
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Account").finish_non_exhaustive()
    }
}
