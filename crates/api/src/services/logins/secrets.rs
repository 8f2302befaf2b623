//! Carries a login step's secrets over to its replacement, because callers cannot read them.

use cluster_grpc::admin::login::Method;
use cluster_proto::login::{JwtKeys, LoginMethod};
use outbound::webhook::check_url;
use tonic::Status;

use crate::{reason::Reason, services::validate::wrong};

/// Fills the secrets that `new` leaves empty from `old`. A header never goes to another server, which would reveal it.
pub(super) fn keep(old: LoginMethod, new: Option<&mut Method>) -> Result<(), Status> {
    match (old, new) {
        (LoginMethod::Jwt { keys: JwtKeys::Shared(secret), .. }, Some(Method::Jwt(new)))
            if new.jwks_url.is_empty() && new.public_keys.is_empty() && new.secret.is_empty() =>
        {
            new.secret.clone_from(&secret.0);
            new.allow_short_secret = true;
        }
        (LoginMethod::Hook(old), Some(Method::Hook(new))) => {
            let server = |url: &str| {
                check_url(url, true).ok().map(|url| (url.scheme().cloned(), url.authority().cloned()))
            };
            let stored = if server(&old.url) == server(&new.url) { old.headers } else { Vec::new() };
            for (name, value) in new.headers.iter_mut().filter(|(_, value)| value.is_empty()) {
                let Some((_, secret)) = stored.iter().find(|(known, _)| known.eq_ignore_ascii_case(name))
                else {
                    let why = format!("no value of {name:?} is stored for this server: give the value");
                    return Err(wrong(Reason::FieldMissing, "login.hook.headers", why));
                };
                *value = String::from_utf8_lossy(&secret.0).into_owned();
            }
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin;
    use cluster_proto::login::{LoginHook, Secret};

    use super::*;

    fn hook(url: &str, value: &str) -> Method {
        let headers = [("X-Key".to_owned(), value.to_owned())].into();
        Method::Hook(admin::HookLogin { url: url.to_owned(), headers, ..Default::default() })
    }

    fn replacing_a_hook(mut new: Method) -> Option<Method> {
        let headers = vec![("x-key".to_owned(), Secret(b"old".to_vec()))];
        let url = "https://a.example/1".to_owned();
        let old = LoginHook { url, headers, timeout_ms: 1, calls_max: 1, cache_ms: 0 };
        keep(LoginMethod::Hook(old), Some(&mut new)).ok().map(|()| new)
    }

    #[test]
    fn an_empty_header_keeps_its_value_only_for_the_same_server() {
        let same = "https://a.example/2";
        assert_eq!(replacing_a_hook(hook(same, "")), Some(hook(same, "old")));
        for other in ["https://b.example/1", "http://a.example/1", "https://a.example:8443/1"] {
            assert_eq!(replacing_a_hook(hook(other, "")), None, "{other}");
            assert_eq!(replacing_a_hook(hook(other, "new")), Some(hook(other, "new")));
        }
    }
}
