//! The `[egress]` section, and the types of settings that list hosts or networks.

use std::{fmt::Display, path::PathBuf, str::FromStr};

use net::{
    Network,
    egress::{Credentials, HostPattern, NamePattern, Proxy, Route},
};

use super::value::{Raw, Value};

/// `[egress]`.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(missing_docs)]
pub struct Egress {
    pub proxy: Option<Proxy>,
    pub no_proxy: Vec<HostPattern>,
    pub proxy_resolves: Vec<NamePattern>,
    pub credentials_file: Option<PathBuf>,
}

impl Egress {
    /// Reads the proxy's credentials, if there is a file.
    pub fn credentials(&self) -> anyhow::Result<Option<Credentials>> {
        let read = self.credentials_file.as_deref().map(Credentials::read).transpose();
        read.map_err(|why| anyhow::anyhow!("`egress.credentials_file`: {why}"))
    }

    /// Returns the route that these settings describe.
    pub fn route(&self, credentials: Option<Credentials>) -> Route {
        let Self { proxy, no_proxy, proxy_resolves, .. } = self.clone();
        Route { proxy, credentials, no_proxy, proxy_resolves }
    }
}

impl Value for Proxy {
    const KIND: &'static str = "string";

    fn read(raw: &Raw) -> Result<Self, String> {
        String::read(raw)?.parse()
    }

    fn print(&self) -> String {
        self.to_string().print()
    }
}

/// An entry of a list, which is written as text.
pub(super) trait Entry: FromStr<Err = String> + Display {}

impl Entry for HostPattern {}
impl Entry for NamePattern {}
impl Entry for Network {}

impl<T: Entry> Value for Vec<T> {
    const KIND: &'static str = "list of strings";

    fn read(raw: &Raw) -> Result<Self, String> {
        let entry = |text: &String| text.parse().map_err(|why| format!("has an invalid entry: {why}"));
        Vec::<String>::read(raw)?.iter().map(entry).collect()
    }

    fn print(&self) -> String {
        self.iter().map(ToString::to_string).collect::<Vec<_>>().print()
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Purpose, env};

    fn load(key: &str, value: &str) -> Result<Config, String> {
        let variables = [(env::variable(key), value.to_owned())];
        Config::load(None, variables.into_iter(), Purpose::Print).map_err(|error| error.to_string())
    }

    #[test]
    fn a_password_in_the_url_of_the_proxy_is_refused_without_being_quoted() {
        let refusal = load("egress.proxy", "http://me:hunter2@proxy.example:3128").unwrap_err();
        assert!(refusal.contains("egress.credentials_file") && !refusal.contains("hunter2"), "{refusal}");
    }

    #[test]
    fn an_invalid_entry_of_a_list_is_named() {
        assert_eq!(load("egress.no_proxy", "a.example, 10.0.0.0/8").unwrap().egress.no_proxy.len(), 2);
        let refusal = load("egress.no_proxy", "a.example, b.example:80").unwrap_err();
        assert!(refusal.contains("`egress.no_proxy`") && refusal.contains("\"b.example:80\""), "{refusal}");
    }
}
