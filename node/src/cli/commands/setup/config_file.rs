//! The text of a new node's configuration: TLS on every listener, a token for metrics, and automatic renewal.

use cluster_grpc::admin;
use toml::Value;

use super::{addresses::Addresses, layout::Layout};

/// What a new node does besides serving terminals.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role<'a> {
    Control,
    /// An edge has no log from which it could learn the members of the control group.
    Edge {
        members: &'a [admin::Node],
    },
}

pub(super) fn text(id: u64, role: Role<'_>, addresses: &Addresses, layout: &Layout) -> String {
    let (roles, seeds) = match role {
        Role::Control => (r#"["control", "edge"]"#, String::new()),
        Role::Edge { members } => {
            let (links, apis): (Vec<_>, Vec<_>) =
                members.iter().map(|member| (member.link.as_str(), member.api.as_str())).unzip();
            (r#"["edge"]"#, format!("seeds = {}\ncontrol_api = {}\n", Value::from(links), Value::from(apis)))
        }
    };
    let Addresses { api, link, mqtt, websocket, http, .. } = *addresses;
    let [public_api, public_link, public_mqtt] =
        [api, link, mqtt].map(|listener| addresses.advertised(listener));
    let tls = layout.identity().node();
    let [data_dir, token, ca, cert, key] =
        [layout.data_dir.clone(), layout.metrics_token(), tls.ca, tls.cert, tls.key]
            .map(|path| Value::from(path.display().to_string()));
    format!(
        r#"# The configuration of a Carillon node. `carillon config example` describes every setting.

[node]
id = {id}
roles = {roles}
data_dir = {data_dir}

[cluster]
advertise_link = "{public_link}"
advertise_api = "{public_api}"
advertise_mqtt = "{public_mqtt}"
{seeds}
[link]
address = "{link}"

[api]
address = "{api}"

[mqtt]
# No listener without TLS.
address = ""
tls_address = "{mqtt}"
wss_address = "{websocket}"

[http]
address = "{http}"
tls_cert = {cert}
tls_key = {key}
token_file = {token}

[tls]
ca = {ca}
cert = {cert}
key = {key}
renew = true
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Purpose};

    #[test]
    fn the_text_loads_with_any_directory_name_and_has_no_plain_listener() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(Some(&dir.path().join("a \"b\" \\ 'ü'\n"))).unwrap();
        let addresses = Addresses::new(&"::1".parse().unwrap(), Some(9000)).unwrap();
        let members = [addresses.to_proto(1)];
        let file = dir.path().join("carillon.toml");
        std::fs::write(&file, text(2, Role::Edge { members: &members }, &addresses, &layout)).unwrap();

        let config = Config::load(Some(&file), std::iter::empty(), Purpose::Print).unwrap();
        assert_eq!(config.node.data_dir, layout.data_dir);
        assert_eq!(config.cluster.seeds, ["[::1]:9001"]);
        assert_eq!((config.mqtt.address, config.mqtt.ws_address), (None, None));
        assert!(config.tls.renew && !config.node.roles.control);
    }
}
