//! Describes and checks the bridges of a configuration.

use cluster_grpc::admin;
use cluster_proto::{
    AppId,
    bridge::{BRIDGES_MAX, Bridge, Protocol, Remote},
};
use tables::{Refusal, Tables};
use tonic::Status;

use super::faults::Faults;
use crate::{
    reason::Reason,
    services::{
        bridges,
        secret_marks::{STORED_SECRET, mark, none_stored},
        validate::{self, wrong},
    },
    status,
};

/// A valid bridge.
#[derive(Clone)]
pub(super) struct Known {
    bridge: Bridge,
    /// The bridge as a `Configuration` has it.
    pub described: admin::Bridge,
}

/// Returns whether two descriptions of a bridge differ in what `Bridges/Update` cannot change.
pub fn needs_new_bridge(old: &admin::Bridge, new: &admin::Bridge) -> bool {
    (&old.app, &old.inward, &old.outward, &old.protocol, &old.client_id)
        != (&new.app, &new.inward, &new.outward, &new.protocol, &new.client_id)
}

/// Returns the cluster's bridges.
pub(super) fn stored(tables: &Tables) -> Vec<Known> {
    let describe = |bridge: Bridge| {
        let protocol = tables.bridge_record(&bridge.terminal).setup.protocol;
        let described = describe(&bridge, protocol, tables.app_name(bridge.app)?, Some(&bridge.remote));
        Some(Known { bridge, described })
    };
    tables.bridges().unwrap_or_default().into_iter().filter_map(describe).collect()
}

/// Checks the bridges for this order of changes: removals, then updates, then additions, each sorted by name.
pub(super) fn check(
    tables: &Tables,
    mut asked: Vec<admin::Bridge>,
    find_app: impl Fn(&str) -> Result<AppId, Status>,
    faults: &mut Faults,
) -> Vec<admin::Bridge> {
    asked.sort_by(|one, other| one.name.cmp(&other.name));
    if asked.len() > BRIDGES_MAX || asked.windows(2).any(|two| two[0].name == two[1].name) {
        let why = format!("a cluster has at most {BRIDGES_MAX} bridges, each with its own name: remove some");
        faults.add(&["bridges"], &Reason::FieldInvalid.status(why));
        return Vec::new();
    }
    let stored = stored(tables);
    let old = |name: &str| stored.iter().find(|old| old.bridge.name == name);
    let read_one = |asked: &admin::Bridge| {
        let app = find_app(validate::app_name(&asked.app));
        faults.take(&["bridges", &asked.name], app.and_then(|app| read(asked, app, old(&asked.name))))
    };
    let new: Vec<_> = asked.iter().filter_map(read_one).collect();

    let kept =
        |new: &Known| old(&new.bridge.name).filter(|old| !needs_new_bridge(&old.described, &new.described));
    let mut running: Vec<_> = new.iter().filter_map(kept).map(|old| &old.bridge).collect();
    let (updated, added): (Vec<_>, Vec<_>) = new.iter().partition(|new| kept(new).is_some());
    for Known { bridge, .. } in updated.into_iter().chain(added) {
        running.retain(|other| other.name != bridge.name);
        if let Some(rival) = running.iter().find(|other| tables::is_rival(other, bridge)) {
            let refusal = Refusal::BridgesOverlap(rival.name.clone());
            faults.add(&["bridges", &bridge.name], &status::refusal(&refusal));
        }
        running.push(bridge);
    }
    new.into_iter().map(|new| new.described).collect()
}

fn read(asked: &admin::Bridge, app: AppId, old: Option<&Known>) -> Result<Known, Status> {
    if let Some(old) = old.filter(|old| old.described == *asked) {
        return Ok(old.clone());
    }
    let old_remote = old.map(|old| &old.bridge.remote);
    let mut filled = asked.clone();
    let mut kept = Vec::new();
    let stored = old_remote.map(secrets).unwrap_or_default();
    let given = [("password", &mut filled.password), ("identity", &mut filled.identity)];
    for ((field, secret), stored) in given.into_iter().zip(stored) {
        if secret == STORED_SECRET {
            if stored.is_empty() {
                return Err(none_stored(field));
            }
            *secret = String::from_utf8_lossy(stored).into_owned();
            kept.push(field);
        }
    }
    if let Some(remote) = old_remote.filter(|_| asked.client_id.is_empty()) {
        filled.client_id.clone_from(&remote.client_id);
    }
    let (mut bridge, protocol) = bridges::read(&filled, app)?;
    let mut described = describe(&bridge, protocol, validate::app_name(&asked.app).to_owned(), old_remote);
    let updated = old.filter(|old| !needs_new_bridge(&old.described, &described));
    if let Some(old) = updated {
        if old.described.url != described.url && kept.contains(&"password") {
            let why = "the stored password is not sent to another address: provide the password";
            return Err(wrong(Reason::FieldMissing, "password", why));
        }
    } else if let Some(field) = kept.first() {
        let why = "a bridge is created anew when its app, topics, protocol or client id change, and cannot keep its \
                   stored secrets then: provide this one";
        return Err(wrong(Reason::FieldMissing, field, why));
    } else if asked.client_id.is_empty() {
        // The cluster will generate one, which is nobody else's.
        described.client_id.clear();
        bridge.remote.client_id = bridge.terminal.to_string();
    }
    Ok(Known { bridge, described })
}

/// Returns the password and the identity.
fn secrets(remote: &Remote) -> [&[u8]; 2] {
    [&remote.password.0[..], remote.tls.as_ref().map_or(&[][..], |tls| &tls.identity.0[..])]
}

/// Marks each secret by comparing it with the `old` one.
fn describe(bridge: &Bridge, protocol: Protocol, app: String, old: Option<&Remote>) -> admin::Bridge {
    let (new, old) = (secrets(&bridge.remote), old.map(secrets).unwrap_or_default());
    let [password, identity] =
        [0, 1].map(|at| if new[at].is_empty() { String::new() } else { mark(new[at] == old[at]) });
    let mut described = admin::Bridge {
        password,
        identity,
        allow_clear: bridge.remote.tls.is_none() && !net::is_loopback_host(&bridge.remote.host),
        protocol: if protocol == Protocol::V5 { String::new() } else { protocol.name().to_owned() },
        ..bridges::to_proto(bridge.clone(), app)
    };
    described.inward.sort();
    described.outward.sort();
    described
}
