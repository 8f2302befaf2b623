//! Decides whether this node checks client certificates as strictly as the cluster requires.

use cluster_proto::settings::{CLIENT_AUTH, CLIENT_CA, CLIENT_RULES, SharedSettings};

use crate::config::{ClientAuth, Config, Problem, scope_of};

/// Returns why the node must not serve its TLS listeners. `config` and `problems` come from [`Config::with_shared`].
///
/// A node may make an exception to an adopted requirement. Otherwise the first node whose file is edited would stop
/// serving, and a rolling edit could not go on.
pub(super) fn check(
    config: &Config,
    problems: &[(&str, Problem)],
    shared: &SharedSettings,
) -> Result<(), String> {
    if let Some((_, problem)) = problems.iter().find(|(key, _)| key.starts_with(CLIENT_RULES)) {
        return Err(problem.to_string());
    }
    let keys = shared.set.keys().chain(shared.adopted.keys());
    let mut unknown = keys.filter(|key| key.starts_with(CLIENT_RULES) && scope_of(key).is_none());
    if let Some(key) = unknown.find(|key| config.inherited(key, shared).is_some()) {
        return Err(format!("this version does not know the cluster's `{key}`"));
    }
    let (key, effect) = match (&config.mqtt.tls_client_ca, config.mqtt.tls_client_auth) {
        _ if !shared.enforces_certificates() => return Ok(()),
        (Some(_), ClientAuth::Required) => return Ok(()),
        (Some(_), ClientAuth::Optional) => (CLIENT_AUTH, "makes them optional"),
        (None, _) if config.origin_of(CLIENT_CA).is_some() => (CLIENT_CA, "turns them off"),
        (None, _) => ("cluster.share_settings", "ignores the adopted CA"),
    };
    let origin = config.origin_of(key).unwrap_or("this node");
    Err(format!("the cluster requires client certificates, but `{key}` at {origin} {effect}"))
}

#[cfg(test)]
mod tests {
    use cluster_proto::settings::SettingValues;
    use net::pem::Authorities;

    use super::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    const OFF: &str = "[mqtt]\ntls_client_ca = \"\"";
    const OPTIONAL: &str = "[mqtt]\ntls_client_auth = \"optional\"";
    const OWN_CA: &str = "[mqtt]\ntls_client_ca = \"own.pem\"";
    const UNSHARED: &str = "[cluster]\nshare_settings = false";

    fn authority() -> String {
        let dir = tempfile::tempdir().unwrap();
        net::certs::write_authority(dir.path()).unwrap();
        Authorities::read(&dir.path().join(net::certs::AUTHORITY_FILE)).unwrap().to_pem()
    }

    fn refusal(file: &str, set: Pairs<'_>, adopted: Pairs<'_>) -> Option<String> {
        let [set, adopted] = [set, adopted].map(|pairs| -> SettingValues {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        });
        let shared = SharedSettings { set, adopted };
        let (config, problems) = Config::from_text(file).unwrap().with_shared(&shared);
        check(&config, &problems, &shared).err()
    }

    #[test]
    fn no_file_makes_an_exception_to_a_requirement_that_was_set() {
        let ca = authority();
        let (ca, required) = ([(CLIENT_CA, &*ca)], [(CLIENT_AUTH, "required")]);
        for (file, set, adopted, says) in [
            (OFF, &ca[..], &[][..], "`mqtt.tls_client_ca` at carillon.toml:2 turns them off"),
            (OPTIONAL, &ca[..], &[][..], "`mqtt.tls_client_auth` at carillon.toml:2 makes them optional"),
            (OPTIONAL, &required[..], &ca[..], "makes them optional"),
            (UNSHARED, &required[..], &ca[..], "`cluster.share_settings`"),
        ] {
            let why = refusal(file, set, adopted).unwrap();
            assert!(why.contains(says), "{why}");
        }
        for file in ["", OWN_CA, UNSHARED] {
            assert_eq!(refusal(file, &ca, &[]), None, "{file}");
        }
    }

    #[test]
    fn a_file_may_make_an_exception_to_what_is_adopted_or_optional() {
        let ca = authority();
        let ca = [(CLIENT_CA, &*ca)];
        for file in [OFF, OPTIONAL, UNSHARED] {
            assert_eq!(refusal(file, &[], &ca), None, "{file}");
            assert_eq!(refusal(file, &ca, &[(CLIENT_AUTH, "optional")]), None, "{file}");
            assert_eq!(refusal(file, &[(CLIENT_AUTH, "required")], &[]), None, "{file}");
        }
    }

    #[test]
    fn a_rule_that_this_version_cannot_use_stops_the_listeners_and_another_setting_does_not() {
        for pair in [(CLIENT_CA, "damaged"), (CLIENT_AUTH, "sometimes"), ("mqtt.tls_client_new", "true")] {
            for why in [refusal("", &[pair], &[]), refusal("", &[], &[pair])] {
                assert!(why.unwrap().contains(pair.0), "{pair:?}");
            }
        }
        assert_eq!(refusal(OWN_CA, &[], &[(CLIENT_CA, "damaged")]), None);
        assert_eq!(refusal("", &[("mqtt.receive_max", "many"), ("mqtt.new", "1")], &[]), None);
    }
}
