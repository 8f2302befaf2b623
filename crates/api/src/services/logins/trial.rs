//! `Logins/Test`: decides a login as an edge would, and reports the decision of each step.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};

use cluster_grpc::admin;
use cluster_proto::{
    AppId, TerminalId,
    command::NewTerminal,
    link::ListenerKind,
    login::{LoginStep, Logins, UserRow},
    rows::Attributes,
};
use fabric_core::mqtt::Grant;
use login::{Attempt, Chain, Decision, Identity, Users, Verdict, certificate};
use net::{tls::ClientCertificate, tokens::AuthError};
use tables::Tables;
use tonic::Status;

use super::{steps::listener, texts};
use crate::{
    reason::Reason,
    services::{
        Services,
        validate::{self, wrong},
    },
};

struct StoredUsers<'a>(&'a Tables);

impl Users for StoredUsers<'_> {
    async fn user(&self, app: AppId, name: &str) -> Result<Option<UserRow>, String> {
        Ok(self.0.user(app, name))
    }
}

impl Services {
    pub(super) async fn try_login(
        &self,
        request: admin::TestLoginRequest,
    ) -> Result<admin::TestLoginResponse, Status> {
        let pem = request.certificate.clone();
        let (attempt, (logins, options)) = (attempt(request)?, self.tables.logins_in_force());
        let now_s = self.authorizer.now_ms() / 1_000;
        let shown = ClientCertificate::of_chain(&attempt.certificates);
        if shown.is_some_and(|shown| certificate::is_revoked(&logins.revoked, &shown.marks)) {
            return Ok(said("deny", "the client's certificate is on a revocation list"));
        }
        if let Some(why) = self.handshake_refusal(&pem, &attempt.certificates).await {
            return Ok(said("deny", &why));
        }
        if let Some(answer) = self.as_own_credential(&attempt, now_s) {
            return Ok(answer);
        }
        let mut steps = Vec::new();
        let tell = |step: &LoginStep, said: Result<&Verdict, &str>| {
            let (outcome, why) =
                said.map_or_else(|why| ("skipped", why), |verdict| (verdict.name(), verdict.why()));
            steps.push(admin::LoginSaid {
                name: step.name.clone(),
                outcome: outcome.to_owned(),
                why: why.to_owned(),
            });
        };
        let chain = Chain::default().with(logins.steps.clone(), &options, self.tables.apps());
        let Decision { verdict, undecided, .. } =
            chain.decide(&attempt, &StoredUsers(&self.tables), now_s, None, tell).await;
        let answer = match verdict {
            Verdict::Allow(who)
                if self.tables.is_known_elsewhere(&(who.app, who.terminal.id.clone()), &undecided) =>
            {
                said("busy", "the app of an earlier step knows the terminal, and that step cannot decide now")
            }
            Verdict::Allow(identity) => self.admitted(&logins, &identity),
            verdict => said(verdict.name(), verdict.why()),
        };
        Ok(admin::TestLoginResponse { steps, ..answer })
    }

    /// No step is asked about one.
    fn as_own_credential(&self, attempt: &Attempt, now_s: u64) -> Option<admin::TestLoginResponse> {
        let token = std::str::from_utf8(attempt.password.as_ref()?).ok()?;
        let say = |outcome, what: &str| {
            said(outcome, &format!("the password is a credential of this cluster{what}"))
        };
        let claims = match self.authorizer.keyring().verify_terminal(token, now_s) {
            Ok(claims) => claims,
            Err(AuthError::Expired(_)) => return Some(say("deny", ", and has expired")),
            Err(_) => return None,
        };
        if claims.sub != attempt.client_id || attempt.user.as_ref().is_some_and(|user| *user != claims.app) {
            return Some(say(
                "deny",
                &format!(", for the client id {:?} and the user {:?}", claims.sub, claims.app),
            ));
        }
        let id = TerminalId::new(claims.sub.as_str()).ok()?;
        Some(match self.tables.admitted_since(AppId(claims.app_id), &id, Some(claims.iat)) {
            Some(_) => admin::TestLoginResponse { app: claims.app, terminal: claims.sub, ..say("allow", "") },
            None => say("deny", ", and is revoked"),
        })
    }

    fn admitted(&self, logins: &Logins, identity: &Identity) -> admin::TestLoginResponse {
        let Identity { app, terminal: NewTerminal { id, tags, alias }, issued_at, .. } = identity;
        if self.tables.may_be_of_former_user(&identity.to_login()) {
            let why = "this login proves neither the current user nor the device";
            let advice = "sign its user in, or add the step with --user-claim or --alias";
            return said("deny", &format!("users sign in on terminal {id}, and {why}: {advice}"));
        }
        if self.tables.login_admitted_since(&identity.to_login(), *issued_at).is_none() {
            let advice = if issued_at.is_some() {
                "the terminal needs a newer credential"
            } else {
                "allow it again with `carillon terminal readmit`"
            };
            return said("deny", &format!("terminal {id} is revoked, or was deleted: {advice}"));
        }
        if let Some(row) = self.tables.owner(*app, id)
            && identity.claimant.take(Some(&row.owner)).is_none()
        {
            let advice = "change that with `carillon terminal owner`, or add the step with --share-ids";
            return said("deny", &format!("terminal {id} belongs to {}: {advice}", row.owner));
        }
        let record = self.tables.terminal_by_id(*app, id).filter(|record| record.no.is_registered());
        let registers = identity.register && record.is_none();
        let attributes = match record {
            Some(record) => {
                identity.to_login().attributes_after(&Attributes { tags: record.tags, alias: record.alias })
            }
            None => Attributes {
                tags: tags.clone().unwrap_or_default(),
                alias: alias.clone().filter(|alias| !alias.is_empty()),
            },
        };
        let mut grant = Grant::of_login(*app, id.clone(), identity.login.clone());
        grant.apply_rules(logins.rules_of(*app), &attributes);
        let name = self.tables.apps().into_iter().find(|(other, _)| other == app);
        admin::TestLoginResponse {
            app: name.map(|(_, name)| name).unwrap_or_default(),
            terminal: id.to_string(),
            registers,
            alias: attributes.alias.unwrap_or_default(),
            tags: joined(&attributes.tags),
            has_rules: grant.permissions.rules().is_some(),
            rules: texts(grant.permissions.rules().unwrap_or_default()),
            ..said("allow", "")
        }
    }
}

fn said(outcome: &str, why: &str) -> admin::TestLoginResponse {
    admin::TestLoginResponse { outcome: outcome.to_owned(), why: why.to_owned(), ..Default::default() }
}

fn attempt(request: admin::TestLoginRequest) -> Result<Attempt, Status> {
    let certificates = certificate::read(&request.certificate)
        .map_err(|why| wrong(Reason::FieldInvalid, "certificate", why))?;
    let listener = match request.listener.as_str() {
        "" if certificates.is_empty() => ListenerKind::Tcp,
        "" => ListenerKind::Tls,
        name => listener("listener", name)?,
    };
    let address: IpAddr = match request.address.as_str() {
        "" => Ipv4Addr::LOCALHOST.into(),
        text => text
            .parse()
            .map_err(|_| wrong(Reason::FieldInvalid, "address", "give an IP address without a port"))?,
    };
    Ok(Attempt {
        listener,
        peer: (address, 0).into(),
        client_id: validate::id("client_id", request.client_id)?.into(),
        is_id_assigned: false,
        user: request.user,
        password: request.password.map(Into::into),
        certificates,
    })
}

/// Several values of a tag have commas between them.
fn joined(tags: &[(String, String)]) -> HashMap<String, String> {
    let mut joined = HashMap::<_, String>::new();
    for (key, value) in tags {
        joined
            .entry(key.clone())
            .and_modify(|all| *all = format!("{all}, {value}"))
            .or_insert_with(|| value.clone());
    }
    joined
}
