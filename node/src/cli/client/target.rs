//! Decides which cluster a command calls, and with which credentials, from flags, variables, contexts and a local
//! `carillon dev`. `docs/operate/configuration.md` states the rules.

use std::{path::PathBuf, time::UNIX_EPOCH};

use clap::parser::ValueSource::{CommandLine, EnvVariable};

use super::args::ClientArgs;
use crate::{
    cli::{
        Failure,
        contexts::{Context, Contexts, Entry},
    },
    config::{ADMIN_TOKEN_FILE, DATA_DIR},
};

/// The cluster that a command calls.
pub(super) struct Target {
    pub context: Context,
    /// The name and entry of the stored context, if the addresses are its own.
    pub stored: Option<(String, Entry)>,
    /// The current context, if a `carillon dev` took its place.
    pub overridden: Option<String>,
}

/// The admin token that `carillon dev` writes at every start.
struct DevToken {
    file: PathBuf,
    written_at_ms: u64,
}

impl Target {
    pub(super) fn find(args: &ClientArgs) -> Result<Self, Failure> {
        let contexts = match Contexts::load() {
            // A broken file must not stop a command that names its cluster in another way.
            Err(_)
                if named(args).is_none() && (args.sources.has("api", EnvVariable) || args.ca.is_some()) =>
            {
                Contexts::default()
            }
            contexts => contexts?,
        };
        Self::choose(args, &contexts, DevToken::find())
    }

    fn choose(args: &ClientArgs, contexts: &Contexts, dev: Option<DevToken>) -> Result<Self, Failure> {
        if let Some(name) = named(args) {
            return Self::from_context(args, name, contexts.get(name)?);
        }
        let mut context = from_options(args);
        let dev = dev.filter(|_| context.api.iter().all(|address| is_loopback(address)));
        let mut overridden = None;
        if let Some(name) = contexts.current.as_ref().filter(|_| args.ca.is_none()) {
            let is_elsewhere = args.sources.has("api", EnvVariable)
                && (has_credentials(&context)
                    || !contexts.get(name).is_ok_and(|entry| has_all(entry, &context.api)));
            match &dev {
                _ if is_elsewhere => {}
                // Whether it still runs does not count: a trial push must not reach production because it has stopped.
                Some(dev) if dev.written_at_ms > contexts.chosen_at_ms => overridden = Some(name.clone()),
                _ => return Self::from_context(args, name, contexts.get(name)?),
            }
        }
        if !has_credentials(&context) {
            context.token = dev.map(|dev| format!("@{}", dev.file.display()));
        }
        Ok(Self { context, stored: None, overridden })
    }

    /// Applies the options to a context. Variables do not override a context that a flag names.
    fn from_context(args: &ClientArgs, name: &str, entry: &Entry) -> Result<Self, Failure> {
        let is_named_by_flag = args.sources.has("context", CommandLine);
        let is_given =
            |option| args.sources.has(option, if is_named_by_flag { CommandLine } else { EnvVariable });
        let (options, stored) = (from_options(args), entry.context.clone());
        let mut context = Context {
            api: if is_given("api") { options.api } else { entry.addresses() },
            ca: options.ca.filter(|_| is_given("ca")).or(stored.ca),
            cert: options.cert.filter(|_| is_given("cert")),
            key: options.key.filter(|_| is_given("cert")),
            token: options.token.filter(|_| is_given("token")),
            app: stored.app.filter(|_| !is_given("app")).or(options.app),
        };
        // Credentials are never mixed: the context's operator certificate would outrank a token with fewer rights.
        if !has_credentials(&context) {
            if !has_all(entry, &context.api) {
                return Err(Failure::Usage(format!(
                    "the credentials of the context {name:?} are sent only to its own addresses: omit --api and \
                     CARILLON_API, or also give --token or --cert"
                )));
            }
            (context.cert, context.key, context.token) = (stored.cert, stored.key, stored.token);
        }
        let stored = (!is_given("api")).then(|| (name.to_owned(), entry.clone()));
        Ok(Self { context, stored, overridden: None })
    }
}

impl DevToken {
    fn find() -> Option<Self> {
        std::env::var_os("CARILLON_DATA_DIR").into_iter().chain([DATA_DIR.into()]).find_map(|dir| {
            let file = PathBuf::from(dir).join(ADMIN_TOKEN_FILE);
            let written =
                file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).unwrap_or_default();
            Some(Self { file, written_at_ms: written.as_millis() as u64 })
        })
    }
}

/// Splits the value of `--api`.
pub(in crate::cli) fn split_addresses(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|address| !address.is_empty()).map(str::to_owned).collect()
}

fn named(args: &ClientArgs) -> Option<&str> {
    // An empty variable counts as unset. An empty flag is more likely a mistake in a script, and is refused.
    args.context.as_deref().filter(|name| !name.is_empty() || args.sources.has("context", CommandLine))
}

fn from_options(args: &ClientArgs) -> Context {
    Context {
        api: split_addresses(&args.api),
        ca: args.ca.clone(),
        cert: args.cert.clone(),
        key: args.key.clone(),
        token: args.token.clone().filter(|token| !token.is_empty()),
        app: Some(args.app.clone()),
    }
}

fn has_credentials(context: &Context) -> bool {
    context.token.is_some() || context.cert.is_some()
}

fn has_all(entry: &Entry, addresses: &[String]) -> bool {
    let known = entry.addresses();
    addresses.iter().all(|address| known.contains(address))
}

fn is_loopback(address: &str) -> bool {
    net::is_loopback_host(address.rsplit_once(':').map_or(address, |(host, _)| host))
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    /// Returns the addresses, CA and credentials of a command line. The options in `variables` count as variables.
    fn chosen(line: &str, variables: &[&str], dev_at_ms: Option<u64>) -> String {
        let command = ClientArgs::augment_args(Command::new("test").no_binary_name(true));
        let matches = command.mut_args(|arg| arg.env(None::<&str>)).get_matches_from(line.split_whitespace());
        let mut args = ClientArgs::from_arg_matches(&matches).unwrap();
        for (_, source) in args.sources.0.iter_mut().filter(|(name, _)| variables.contains(name)) {
            if *source == CommandLine {
                *source = EnvVariable;
            }
        }
        let contexts = r#"
            current = "north"
            chosen_at_ms = 10
            contexts.north = { api = ["a:1"], members = ["a:1", "b:1"], ca = "ca", cert = "cert", key = "key" }
            contexts.south = { api = ["s:1"], token = "south" }
        "#;
        let dev = dev_at_ms.map(|written_at_ms| DevToken { file: "dev".into(), written_at_ms });
        let Ok(target) = Target::choose(&args, &toml::from_str(contexts).unwrap(), dev) else {
            return "refused".to_owned();
        };
        let Context { api, ca, cert, token, .. } = target.context;
        let files = [ca, cert].into_iter().flatten().map(|file| file.display().to_string());
        api.into_iter().chain(files).chain(token).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn flags_and_variables_override_the_current_context() {
        assert_eq!(chosen("", &[], None), "a:1 b:1 ca cert");
        for variables in [&[][..], &["api", "token", "ca"]] {
            assert_eq!(chosen("--token t", variables, None), "a:1 b:1 ca t");
            assert_eq!(chosen("--api b:1", variables, None), "b:1 ca cert");
            assert_eq!(chosen("--api b:1 --token t", variables, None), "b:1 t");
            assert_eq!(chosen("--ca other", variables, None), "127.0.0.1:7400 other");
        }
    }

    #[test]
    fn the_credentials_of_a_context_go_only_to_its_addresses() {
        assert_eq!(chosen("--api a:1,x:1", &[], None), "a:1 x:1");
        assert_eq!(chosen("--context north --api x:1", &[], None), "refused");
        assert_eq!(chosen("--context north --api x:1", &["context", "api"], None), "refused");
        assert_eq!(chosen("--context north --api x:1 --token t", &[], None), "x:1 ca t");
    }

    #[test]
    fn the_context_flag_overrides_variables_and_never_falls_back() {
        assert_eq!(chosen("--context south --api x:1 --token t", &["api", "token"], None), "s:1 south");
        assert_eq!(chosen("--context west", &[], None), "refused");
        assert_eq!(chosen("--context=", &[], None), "refused");
    }

    #[test]
    fn the_later_of_dev_and_the_current_context_is_called() {
        assert_eq!(chosen("", &[], Some(11)), "127.0.0.1:7400 @dev");
        assert_eq!(chosen("", &[], Some(9)), "a:1 b:1 ca cert");
        assert_eq!(chosen("--api localhost:1", &[], Some(9)), "localhost:1 @dev");
    }

    #[test]
    fn the_token_of_dev_is_for_this_machine() {
        assert!(is_loopback("127.0.0.1:7400") && is_loopback("localhost:1") && is_loopback("[::1]:1"));
        assert!(!is_loopback("10.0.0.1:7400") && !is_loopback("127.0.0.1.example.org:1"));
    }
}
