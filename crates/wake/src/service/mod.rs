//! An app's account at a service. Each service's module builds its requests and interprets its replies.

mod apns;
mod attempt;
mod fcm;
mod oauth;
mod replies;
mod web_push;

use std::{fmt, sync::Arc};

use cluster_proto::wake::{AddressRow, Target, Unwakeable};

use self::{apns::Apns, attempt::Attempt, fcm::Fcm, oauth::OAuth, web_push::WebPush};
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
    pub(crate) apns: Endpoint,
    pub(crate) apns_sandbox: Endpoint,
}

/// Sends wakes. Clones share tokens and connections, so keep one for as long as the credentials are unchanged.
#[derive(Clone)]
pub struct Account(Kind);

#[derive(Clone)]
enum Kind {
    WebPush(Arc<WebPush>),
    Fcm(Arc<Fcm>),
    Apns(Arc<Apns>),
}

/// A server of Google or Apple.
struct Server {
    url: Endpoint,
    pool: Arc<Pool>,
}

impl Account {
    pub(crate) fn new(stored: Stored, connector: &Arc<Connector>, urls: &Urls) -> Result<Self, Invalid> {
        let limits = Arc::new(AccountLimits::default());
        let server = |url: &Endpoint| Server {
            url: url.clone(),
            pool: Pool::new(connector, url, Peer::Configured, &limits),
        };
        let ec_key = |key: &str| EcKey::read(key.as_bytes()).map_err(invalid_key);
        Ok(Self(match stored {
            Stored::WebPush { subject, key } => {
                Kind::WebPush(Arc::new(WebPush::new(subject, ec_key(&key)?, connector.clone(), limits)))
            }
            Stored::Fcm { project, email, key_id, key } => {
                let oauth =
                    OAuth::new(server(&urls.oauth), email, key_id, RsaKey::read(&key).map_err(invalid_key)?);
                Kind::Fcm(Arc::new(Fcm { server: server(&urls.fcm), project, oauth }))
            }
            Stored::Apns { key_id, team_id, topic, key } => Kind::Apns(Arc::new(Apns {
                production: server(&urls.apns),
                sandbox: server(&urls.apns_sandbox),
                key: ec_key(&key)?,
                key_id,
                team_id,
                topic,
                token: parking_lot::Mutex::default(),
            })),
        }))
    }

    /// Makes one attempt. A request takes at most 20 seconds; with logins, an attempt makes up to four.
    pub async fn send(&self, to: &AddressRow, content: &Content, now_ms: u64) -> Response {
        let attempt = Attempt { to, envelope: &content.envelope, texts: content.texts(&to.address), now_ms };
        let (Ok(response) | Err(response)) = match (&self.0, &to.address.target) {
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
