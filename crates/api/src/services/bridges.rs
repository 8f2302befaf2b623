//! The `Bridges` service: validates, adds, lists, changes and removes bridges to other brokers.

use cluster_grpc::admin::{self, bridges_server::Bridges};
use cluster_proto::{
    AppId, Feature, TerminalId,
    bridge::{
        Bridge, BridgeRecord, BridgeState, FILTERS_MAX, Loss, Lost, Protocol, Remote, RemoteTls,
        TERMINAL_PREFIX,
    },
    command::BridgeChange,
    limits::OWED_PER_TERMINAL_MAX,
    login::Secret,
};
use fabric_core::subscriptions::{
    Filter,
    filter::{is_own_topic, is_sys_topic, overlaps, validate_filter},
};
use http::Uri;
use raft_store::CommandBody;
use tables::Refusal;
use tonic::{Request, Response, Status};

use super::{
    Services,
    validate::{self, too_much, wrong},
};
use crate::{reason::Reason, status};

/// Of one bridge, with its certificates: edges are sent all of them in one frame.
const BRIDGE_LEN_MAX: usize = 48 * 1024;

#[tonic::async_trait]
impl Bridges for Services {
    async fn add(&self, request: Request<admin::Bridge>) -> Result<Response<admin::BridgesResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        let asked = request.into_inner();
        let (app, app_name) = self.app_for(&caller, &asked.app).await?;
        let (mut bridge, protocol) = read(&asked, app)?;
        if protocol != Protocol::V5 {
            self.require(Feature::BridgeRecords)?;
        }
        let others = self.tables.bridges().unwrap_or_default();
        if let Some(other) = others.into_iter().find(|other| other.app == app) {
            bridge.mark = other.mark;
        }
        let what = format!(
            "{} to {}, in {:?}, out {:?}",
            bridge.name,
            url(&bridge.remote),
            bridge.inward,
            bridge.outward
        );
        let body = CommandBody::Bridge(BridgeChange::Add(Box::new(bridge), protocol));
        self.commit_as(caller.act("bridge.add", app_name, what), body).await?;
        self.all_bridges().await.map_err(status::done_but)
    }

    async fn update(
        &self,
        request: Request<admin::UpdateBridgeRequest>,
    ) -> Result<Response<admin::BridgesResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        self.require(Feature::BridgeRecords)?;
        let name = request.get_ref().name.clone();
        validate::name("name", "the name of a bridge", &name)?;
        let old = self.tables.bridges().unwrap_or_default().into_iter().find(|bridge| bridge.name == name);
        let old = old.ok_or_else(|| status::refusal(&Refusal::UnknownBridge(name.clone())))?;
        self.check_edge_applies_updates(&old.terminal).await?;
        let remote = updated_remote(old, request.into_inner())?;
        let act = caller.act("bridge.update", "", format!("{name} to {}", url(&remote)));
        self.commit_as(act, CommandBody::Bridge(BridgeChange::SetRemote(name, Box::new(remote)))).await?;
        self.all_bridges().await.map_err(status::done_but)
    }

    async fn list(
        &self,
        request: Request<admin::ListBridgesRequest>,
    ) -> Result<Response<admin::BridgesResponse>, Status> {
        self.allow_upgraded(&request).await?;
        self.all_bridges().await
    }

    async fn remove(
        &self,
        request: Request<admin::RemoveBridgeRequest>,
    ) -> Result<Response<admin::BridgesResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        let name = request.into_inner().name;
        validate::name("name", "the name of a bridge", &name)?;
        self.commit_as(
            caller.act("bridge.remove", "", &name),
            CommandBody::Bridge(BridgeChange::Remove(name)),
        )
        .await?;
        self.all_bridges().await.map_err(status::done_but)
    }
}

impl Services {
    /// For calls that change terminals: each of them would lose or divert what waits for a bridge.
    pub(super) fn refuse_bridges<'a>(
        &self,
        app: AppId,
        mut ids: impl Iterator<Item = &'a TerminalId>,
    ) -> Result<(), Status> {
        match ids.find_map(|id| self.tables.bridge_with(app, id)) {
            Some(Bridge { name, terminal, .. }) => Err(wrong(
                Reason::TerminalIdInvalid,
                "id",
                format!("{terminal} is reserved for the bridge {name:?}: leave it out"),
            )),
            None => Ok(()),
        }
    }

    /// An edge of 0.2.0 would keep running the bridge with its previous address and login.
    async fn check_edge_applies_updates(&self, bridge: &TerminalId) -> Result<(), Status> {
        let places = self.control.bridges().await;
        let place = places.iter().find(|place| place.terminal == *bridge).map(|place| place.edge);
        let edges = self.control.edge_infos().await;
        match edges.iter().find(|edge| Some(edge.node) == place && edge.linked && !edge.level.has(Feature::BridgeRecords)) {
            Some(edge) => Err(Reason::UpgradeUnfinished.status(format!(
                "the bridge runs on node {}, whose release cannot change a bridge: upgrade or drain that node first",
                edge.node.0
            ))),
            None => Ok(()),
        }
    }

    async fn all_bridges(&self) -> Result<Response<admin::BridgesResponse>, Status> {
        let last_push = self.tables.applied().last_push.0;
        let now_ms = self.authorizer.now_ms();
        let placed = self.control.bridges().await;
        let bridges = self.read_long(move |tables| {
            let apps = tables.apps();
            let is_paused = tables.is_outbound_paused();
            let status = |bridge: Bridge| {
                let place = placed.iter().find(|place| place.terminal == bridge.terminal);
                let no = tables.terminal_no(bridge.app, &bridge.terminal);
                let waiting = no.map_or(0, |no| tables.owed_len(no, OWED_PER_TERMINAL_MAX));
                let oldest =
                    no.filter(|_| waiting < OWED_PER_TERMINAL_MAX).and_then(|no| tables.oldest_owed(no));
                // Read last: what has stopped waiting because it was dropped is counted in it.
                let mut record = tables.bridge_record(&bridge.terminal);
                if let Some(report) = place.and_then(|place| place.report.as_ref()) {
                    record.update(report, now_ms);
                }
                let protocol = record.setup.protocol.name().to_owned();
                let app = apps.iter().find(|(app, _)| *app == bridge.app).map(|(_, name)| name.clone());
                admin::BridgeStatus {
                    edge: place.map_or(0, |place| place.edge.0),
                    waiting: waiting as u64,
                    oldest_waiting: oldest.map_or(0, |push| push.0),
                    losses: losses(&bridge.name, record),
                    bridge: Some(admin::Bridge { protocol, ..to_proto(bridge, app.unwrap_or_default()) }),
                    ..standing(place.and_then(|place| place.state.clone()), is_paused)
                }
            };
            tables.bridges().unwrap_or_default().into_iter().map(status).collect()
        });
        Ok(Response::new(admin::BridgesResponse { bridges: bridges.await?, last_push }))
    }
}

/// Validates a new bridge.
pub(super) fn read(asked: &admin::Bridge, app: AppId) -> Result<(Bridge, Protocol), Status> {
    check_len(asked)?;
    validate::name("name", "the name of a bridge", &asked.name)?;
    if asked.inward.is_empty() && asked.outward.is_empty() {
        return Err(wrong(
            Reason::FieldMissing,
            "inward",
            "the bridge has no topic filter: give at least one in inward or outward",
        ));
    }
    let protocol = protocol(asked)?;
    let terminal =
        TerminalId::new(format!("{TERMINAL_PREFIX}{}-{:032x}", asked.name, rand::random::<u128>()));
    let bridge = Bridge {
        name: asked.name.clone(),
        app,
        terminal: terminal.map_err(|error| wrong(Reason::FieldInvalid, "name", error))?,
        mark: format!("{:016x}", rand::random::<u64>()),
        remote: remote(asked)?,
        inward: filters("inward", &asked.inward)?,
        outward: filters("outward", &asked.outward)?,
    };
    Ok((bridge, protocol))
}

fn losses(bridge: &str, record: BridgeRecord) -> Vec<admin::BridgeLoss> {
    let shown = |(loss, Lost { count, last_at_ms }): (Loss, Lost)| admin::BridgeLoss {
        bridge: bridge.to_owned(),
        kind: loss.name().to_owned(),
        count,
        last_at_ms,
        what: loss.description().to_owned(),
        advice: loss.advice().to_owned(),
    };
    record.losses.into_iter().map(shown).collect()
}

fn protocol(asked: &admin::Bridge) -> Result<Protocol, Status> {
    let name = if asked.protocol.is_empty() { Protocol::V5.name() } else { &asked.protocol };
    let Some(protocol) = Protocol::ALL.into_iter().find(|protocol| protocol.name() == name) else {
        return Err(wrong(Reason::FieldInvalid, "protocol", "must be 5, 3.1.1 or 3.1.1-plain"));
    };
    if protocol == Protocol::V311Plain {
        let inward = filters("inward", &asked.inward)?;
        let outward = filters("outward", &asked.outward)?;
        if let Some(filter) =
            inward.iter().find(|inward| outward.iter().any(|outward| overlaps(inward, outward)))
        {
            let why = format!(
                "{filter:?} overlaps an outward filter, and with protocol 3.1.1-plain the other broker would send those \
                 messages back: pass each topic in one direction only"
            );
            return Err(wrong(Reason::FieldInvalid, "inward", why));
        }
    }
    Ok(protocol)
}

fn standing(state: Option<BridgeState>, is_paused: bool) -> admin::BridgeStatus {
    let Some(BridgeState { trouble, inward, outward, refused, .. }) = state else {
        let trouble = match is_paused {
            true => "outbound traffic is paused since a restore: see `carillon cluster status`",
            false => "no edge has reported on this bridge yet",
        };
        return admin::BridgeStatus { trouble: trouble.to_owned(), ..Default::default() };
    };
    admin::BridgeStatus {
        connected: trouble.is_none(),
        trouble: trouble.unwrap_or_default(),
        passed_inward: inward,
        passed_outward: outward,
        refused,
        ..Default::default()
    }
}

pub(super) fn to_proto(Bridge { name, remote, inward, outward, .. }: Bridge, app: String) -> admin::Bridge {
    let url = url(&remote);
    let Remote { tls, client_id, user, .. } = remote;
    let trust = tls.map(|tls| tls.trust).unwrap_or_default();
    admin::Bridge { name, app, url, inward, outward, client_id, user, trust, ..Default::default() }
}

fn url(Remote { host, port, tls, .. }: &Remote) -> String {
    let scheme = if tls.is_some() { "mqtts" } else { "mqtt" };
    if host.contains(':') {
        format!("{scheme}://[{host}]:{port}")
    } else {
        format!("{scheme}://{host}:{port}")
    }
}

fn check_len(asked: &admin::Bridge) -> Result<(), Status> {
    let len = prost::Message::encoded_len(asked);
    if len > BRIDGE_LEN_MAX {
        return Err(too_much("trust", len, BRIDGE_LEN_MAX, "bytes together with the bridge's other fields"));
    }
    Ok(())
}

/// Applies a change to a bridge's settings. The stored password never goes to another address, which would reveal it.
fn updated_remote(old: Bridge, change: admin::UpdateBridgeRequest) -> Result<Remote, Status> {
    let text = |secret: &Secret| String::from_utf8_lossy(&secret.0).into_owned();
    let password = text(&old.remote.password);
    let identity = old.remote.tls.as_ref().map(|tls| text(&tls.identity));
    let old = to_proto(old, String::new());
    let is_moved = change.url.as_ref().is_some_and(|url| address(url) != address(&old.url));
    let reveals_password = is_moved && change.password.is_none() && !password.is_empty();
    let asked = admin::Bridge {
        url: change.url.unwrap_or(old.url),
        user: change.user.unwrap_or(old.user),
        password: change.password.unwrap_or(password),
        trust: change.trust.unwrap_or(old.trust),
        identity: change.identity.or(identity).unwrap_or_default(),
        allow_clear: change.allow_clear || !is_moved,
        ..old
    };
    check_len(&asked)?;
    let remote = remote(&asked)?;
    if reveals_password {
        let why = "the stored password is not sent to another address: give the password again";
        return Err(wrong(Reason::FieldMissing, "password", why));
    }
    Ok(remote)
}

fn remote(asked: &admin::Bridge) -> Result<Remote, Status> {
    let invalid = |field, why: &str| wrong(Reason::FieldInvalid, field, why);
    let (is_tls, host, port) = address(&asked.url).ok_or_else(|| {
        invalid("url", "must be mqtts://HOST[:PORT] or mqtt://HOST[:PORT], without a user or path")
    })?;
    if !is_tls && !net::is_loopback_host(&host) && !asked.allow_clear {
        return Err(invalid(
            "url",
            "messages and the password would be sent unencrypted: use mqtts, or set allow_clear (--allow-clear)",
        ));
    }
    let tls = RemoteTls { trust: asked.trust.clone(), identity: Secret(asked.identity.clone().into()) };
    if is_tls {
        net::https::config_from_pem(&tls.trust, &[]).map_err(|why| invalid("trust", &why))?;
        net::https::config_from_pem(&tls.trust, &tls.identity.0).map_err(|why| invalid("identity", &why))?;
    } else if !tls.trust.is_empty() || !tls.identity.0.is_empty() {
        return Err(invalid("url", "trust and identity need TLS: use mqtts, or leave them out"));
    }
    let client_id = match asked.client_id.as_str() {
        "" => format!("carillon-{}-{:08x}", asked.name, rand::random::<u32>()),
        given => validate::id("client_id", given.to_owned())?.into(),
    };
    let user = asked.user.clone();
    let password = Secret(asked.password.clone().into());
    Ok(Remote { host, port, tls: is_tls.then_some(tls), client_id, user, password })
}

/// Whether it is with TLS, its host and its port.
fn address(url: &str) -> Option<(bool, String, u16)> {
    let url: Uri = url.parse().ok()?;
    let (is_tls, usual) = match url.scheme_str()? {
        "mqtts" => (true, 8883),
        "mqtt" => (false, 1883),
        _ => return None,
    };
    let authority = url
        .authority()
        .filter(|it| !it.as_str().contains('@') && url.path_and_query().is_none_or(|it| it == "/"))?;
    let port = if authority.as_str() == authority.host() { usual } else { authority.port_u16()? };
    let host = authority.host().trim_matches(['[', ']']).to_lowercase();
    (port > 0 && !host.is_empty()).then_some((is_tls, host, port))
}

/// A broker may send a message once for each filter that matches it.
fn filters(field: &str, asked: &[String]) -> Result<Vec<String>, Status> {
    if asked.len() > FILTERS_MAX {
        return Err(too_much(field, asked.len(), FILTERS_MAX, "filters"));
    }
    for (at, filter) in asked.iter().enumerate() {
        let why = match validate_filter(filter) {
            Err(error) => error.to_string(),
            Ok(Filter::Shared { .. }) => "name the filter without $share/NAME/".to_owned(),
            Ok(_) if is_sys_topic(filter) || is_own_topic(filter) => {
                "these topics are internal to each broker, and cannot be bridged".to_owned()
            }
            Ok(_) => match asked[..at].iter().find(|other| overlaps(filter, other)) {
                Some(other) => {
                    format!("the filter overlaps {other:?}, so some messages would be forwarded twice")
                }
                None => continue,
            },
        };
        return Err(wrong(Reason::FieldInvalid, &format!("{field}[{at}]"), format!("{filter:?}: {why}")));
    }
    Ok(asked.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_scheme_a_host_and_perhaps_a_port() {
        assert_eq!(address("mqtts://Old.example"), Some((true, "old.example".to_owned(), 8883)));
        assert_eq!(address("mqtt://[::1]:7/"), Some((false, "::1".to_owned(), 7)));
        for wrong in
            ["old:1883", "ws://old", "mqtt://ada:pw@old", "mqtt://old/a", "mqtt://old:70000", "mqtt://old:0"]
        {
            assert_eq!(address(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn no_topic_is_in_two_filters_or_a_brokers_own() {
        let is_taken = |asked: &[&str]| {
            filters("inward", &asked.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>()).is_ok()
        };
        assert!(is_taken(&["a/+/c", "a/+/d", "b/#"]));
        assert!(
            ![&["a/+/c", "a/b/+"][..], &["$SYS/#"], &["$share/g/a"], &["a/#/b"]].into_iter().any(is_taken)
        );
    }
}
