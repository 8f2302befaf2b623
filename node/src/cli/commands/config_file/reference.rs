//! Resolves a reference to a file or an environment variable, such as `{ file = "hook.secret" }`. No error quotes what a
//! reference holds.

use std::{env, io, path::Path};

use api::STORED_SECRET;
use toml::de::{DeTable, DeValue};

use super::schema::Reading;
use crate::cli::{Failure, commands::login::read_line, input::files};

const FORM: &str = r#"{ file = "PATH" } or { env = "NAME" }"#;

/// Where references lead.
#[derive(Clone, Copy)]
pub(super) enum Surroundings<'a> {
    /// To this process's variables, and to files relative to this directory.
    Directory(&'a Path),
    /// Nowhere: every file and variable is missing.
    #[cfg(any(test, feature = "fuzzing"))]
    Empty,
}

#[derive(Default)]
pub(super) struct Reference<'a> {
    file: Option<&'a str>,
    env: Option<&'a str>,
    /// If the file or variable is missing, the cluster's secret is kept.
    or_stored: bool,
    pub base64: bool,
}

impl<'a> Reference<'a> {
    /// `options` are the keys that this reference may have besides `file` and `env`.
    pub(super) fn parse(value: &'a DeValue<'a>, options: &[&str]) -> Result<Self, String> {
        match value {
            DeValue::Table(table) => Self::of_table(table, options),
            _ => Err(format!("a secret does not belong in this file: write {FORM}")),
        }
    }

    fn of_table(table: &'a DeTable<'a>, options: &[&str]) -> Result<Self, String> {
        let mut reference = Self::default();
        for (name, value) in table {
            let name: &str = name.get_ref();
            if !(options.contains(&name) || ["file", "env"].contains(&name)) {
                let known = [&["file", "env"][..], options].concat().join(", ");
                return Err(format!("a reference has no key {name:?} here: use {known}"));
            }
            match (name, value.get_ref()) {
                ("file", DeValue::String(path)) if !path.is_empty() => reference.file = Some(path.as_ref()),
                ("env", DeValue::String(name)) if !name.is_empty() => reference.env = Some(name.as_ref()),
                ("or_stored", DeValue::Boolean(is_on)) => reference.or_stored = *is_on,
                ("base64", DeValue::Boolean(is_on)) => reference.base64 = *is_on,
                ("file" | "env", _) => return Err(format!("{name} must be a name in quotes")),
                _ => return Err(format!("{name} must be true or false")),
            }
        }
        if reference.file.is_some() == reference.env.is_some() {
            return Err(format!("a reference names one source: write {FORM}"));
        }
        Ok(reference)
    }

    /// Returns what the reference holds, or [`STORED_SECRET`].
    pub(super) fn resolve(&self, around: Surroundings<'_>, reading: Reading) -> Result<String, String> {
        let found = match around {
            Surroundings::Directory(directory) => match self.file {
                Some(file) => read_file(&directory.join(file), reading).map_err(|why| why.to_string())?,
                None => read_variable(self.env.unwrap_or_default(), reading)?,
            },
            #[cfg(any(test, feature = "fuzzing"))]
            Surroundings::Empty => None,
        };
        let source = match self.file {
            Some(file) => format!("the file {file}"),
            None => format!("the variable {}", self.env.unwrap_or_default()),
        };
        match found {
            Some(text) if text.is_empty() || text == STORED_SECRET => {
                Err(format!("{source} holds no value: put the value into it"))
            }
            Some(text) => Ok(text),
            None if self.or_stored => Ok(STORED_SECRET.to_owned()),
            None if self.file.is_some() => Err(format!(
                "{source} does not exist: create it, or correct the path, which is relative to this file"
            )),
            None => Err(format!("{source} is not set, or is empty: set it")),
        }
    }
}

fn read_file(path: &Path, reading: Reading) -> Result<Option<String>, Failure> {
    // A broken link is an error, not a missing file.
    if path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        return Ok(None);
    }
    Ok(Some(match reading {
        Reading::Line => read_line(path)?,
        Reading::Trimmed => files::read_secret(path)?,
        Reading::Identity => net::pem::text(path).map_err(io::Error::other)?,
        Reading::Public => files::read_pem(path)?,
    }))
}

/// An empty variable counts as missing, because CI systems set the secrets that they lack to nothing.
fn read_variable(name: &str, reading: Reading) -> Result<Option<String>, String> {
    let text = match env::var(name) {
        Ok(text) => text,
        Err(env::VarError::NotPresent) => return Ok(None),
        Err(env::VarError::NotUnicode(_)) => {
            return Err(format!("the variable {name} is not UTF-8: set it again"));
        }
    };
    let text = match reading {
        _ if text.trim().is_empty() => return Ok(None),
        Reading::Line => text.trim_end_matches(['\r', '\n']).to_owned(),
        Reading::Trimmed => text.trim().to_owned(),
        Reading::Identity | Reading::Public => format!("{}\n", text.trim()),
    };
    Ok(Some(text))
}
