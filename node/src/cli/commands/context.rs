//! `carillon context`: adds, chooses, lists and removes remembered clusters. No output contains a token.

use std::{path::PathBuf, time::Duration};

use api::reason::{self, Reason};
use clap::{Args, Subcommand};
use cluster_grpc::admin;
use serde_json::{Value, json};
use tonic::{Code, Response};

use crate::cli::{
    Failure,
    client::{self, Client, rpc, target::split_addresses},
    contexts::{Context, Contexts, Entry},
    output::{Out, note, table},
};

const CHECK_WITHIN: Duration = Duration::from_secs(5);
const NAME_LEN_MAX: usize = 253;
const HEADINGS: [&str; 5] = ["CURRENT", "NAME", "API", "APP", "CREDENTIALS"];

#[derive(Debug, Subcommand)]
pub(super) enum ContextCommand {
    /// Check the addresses and credentials of a cluster, and remember them; the first context becomes the current one
    Add(AddArgs),
    /// Choose the context that commands use
    Use {
        /// The name of the context
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no context unless a command names one
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the contexts
    List,
    /// Show the addresses and files of a context
    Show {
        /// The name of the context [default: the current one]
        name: Option<String>,
    },
    /// Forget a context; its token and its files stay valid
    Remove {
        /// The name of the context
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// The name of the context
    #[arg(value_parser = parse_name)]
    name: String,
    /// The API addresses of nodes, separated by commas
    #[arg(long, value_name = "ADDR")]
    api: String,
    /// The CA certificate of the cluster (PEM); enables TLS
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The API token, or @FILE to read it from that file at every command
    #[arg(long, value_name = "TOKEN", conflicts_with = "cert")]
    token: Option<String>,
    /// An operator certificate (PEM), to authenticate without a token
    #[arg(long, value_name = "FILE", requires = "key", requires = "ca")]
    cert: Option<PathBuf>,
    /// The private key of --cert (PEM)
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// The app that commands act on unless they name another
    #[arg(long, value_name = "NAME")]
    app: Option<String>,
    /// Replace the context if it exists
    #[arg(long)]
    replace: bool,
    /// Do not call the cluster
    #[arg(long)]
    no_check: bool,
}

pub(super) fn run(command: Option<ContextCommand>, out: &mut Out) -> Result<(), Failure> {
    match command.unwrap_or(ContextCommand::List) {
        ContextCommand::Add(args) => add(args, out),
        ContextCommand::Use { name, none } => choose(name.filter(|_| !none), out),
        ContextCommand::List => list(&Contexts::load()?, out),
        ContextCommand::Show { name } => show(&Contexts::load()?, name.as_deref(), out),
        ContextCommand::Remove { name } => remove(&name, out),
    }
}

fn add(args: AddArgs, out: &mut Out) -> Result<(), Failure> {
    let AddArgs { name, api, ca, token, cert, key, app, replace, no_check } = args;
    let mut entry = Entry::new(Context { api: split_addresses(&api), ca, cert, key, token, app })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    entry.members = runtime.block_on(check(&entry.context, no_check))?;
    let summary = Contexts::update(|contexts| {
        if !replace && contexts.entries.contains_key(&name) {
            return Err(Failure::Refused(format!(
                "the context {name:?} exists: choose another name, or add --replace"
            )));
        }
        if contexts.entries.is_empty() {
            contexts.choose(Some(name.clone()));
        }
        let summary = summary(contexts, &name, &entry);
        contexts.entries.insert(name.clone(), entry);
        Ok(summary)
    })?;
    out.result(&summary, || match summary["current"].as_bool() {
        Some(true) => format!("the context {name} is saved, and is the current one"),
        _ => format!("the context {name} is saved; `carillon context use {name}` makes it the current one"),
    })
}

/// Checks the files of a context and, unless `is_offline`, its credentials. Returns the addresses of the members.
async fn check(context: &Context, is_offline: bool) -> Result<Vec<String>, Failure> {
    let mut client = Client::to(context, CHECK_WITHIN)?;
    if is_offline {
        return Ok(Vec::new());
    }
    let checked = match context.cert {
        // An operator may ask for the status, which a node has even before its cluster is bootstrapped.
        Some(_) => client.call(admin::ClusterStatusRequest {}, rpc!(cluster.status)).await.map(drop),
        None => check_token(&mut client).await,
    };
    checked.map_err(|why| {
        Failure::Refused(format!("{why}; the context was not saved, but --no-check saves it anyway"))
    })?;
    Ok(client.members().await.unwrap_or_default())
}

/// A token that lacks the scope for the call, such as one for backups alone, is valid too.
async fn check_token(client: &mut Client) -> Result<(), Failure> {
    let ask = |channel, request| async move {
        match client::access(channel).caller(request).await {
            Err(status)
                if status.code() == Code::Unimplemented
                    || reason::info(&status).reason == Reason::ScopeMissing.name() =>
            {
                Ok(Response::new(Default::default()))
            }
            response => response,
        }
    };
    client.call(admin::CallerRequest {}, rpc!(access.caller, ask)).await.map(drop)
}

fn choose(name: Option<String>, out: &mut Out) -> Result<(), Failure> {
    Contexts::update(|contexts| {
        if let Some(name) = &name {
            contexts.get(name)?;
        }
        contexts.choose(name.clone());
        Ok(())
    })?;
    for variable in ["CARILLON_CONTEXT", "CARILLON_API", "CARILLON_CA", "CARILLON_TOKEN", "CARILLON_CERT"] {
        if name.is_some() && std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            note(&format!("warning: {variable} is set, and overrides the current context"));
        }
    }
    out.result(&json!({ "current": name }), || match &name {
        Some(name) => format!("the current context is {name}"),
        None => "there is no current context".to_owned(),
    })
}

fn remove(name: &str, out: &mut Out) -> Result<(), Failure> {
    Contexts::update(|contexts| {
        contexts.get(name)?;
        contexts.entries.remove(name);
        contexts.current.take_if(|current| current == name);
        Ok(())
    })?;
    out.result(&json!({ "removed": name }), || format!("the context {name} is removed"))
}

fn list(contexts: &Contexts, out: &mut Out) -> Result<(), Failure> {
    let all: Vec<_> = contexts.entries.iter().map(|(name, entry)| summary(contexts, name, entry)).collect();
    let row = |(name, entry): (&String, &Entry)| {
        let mark = if contexts.current.as_ref() == Some(name) { "*" } else { "" };
        let context = &entry.context;
        [mark, name, &entry.addresses().join(","), app(context), credentials(context)]
            .map(str::to_owned)
            .to_vec()
    };
    out.result(&json!({ "current": contexts.current, "contexts": all }), || match all.is_empty() {
        true => "there are no contexts: `carillon context add` remembers a cluster".to_owned(),
        false => table(&HEADINGS, &contexts.entries.iter().map(row).collect::<Vec<_>>()),
    })
}

fn show(contexts: &Contexts, name: Option<&str>, out: &mut Out) -> Result<(), Failure> {
    let name = name.or(contexts.current.as_deref()).ok_or_else(|| {
        Failure::Refused(
            "there is no current context: choose one with `carillon context use NAME`".to_owned(),
        )
    })?;
    let entry = contexts.get(name)?;
    let summary = summary(contexts, name, entry);
    out.result(&summary, || {
        let mut rows = vec![vec!["api".to_owned(), entry.addresses().join(",")]];
        let row = |key: &str| Some(vec![key.replace('_', " "), summary[key].as_str()?.to_owned()]);
        rows.extend(["app", "ca", "credentials", "cert", "key", "token_file"].into_iter().filter_map(row));
        table(&["name", name], &rows)
    })
}

fn summary(contexts: &Contexts, name: &str, entry: &Entry) -> Value {
    let context = &entry.context;
    let path = |file: &Option<PathBuf>| file.as_ref().map(|file| file.display().to_string());
    json!({
        "name": name,
        "current": contexts.current.as_deref() == Some(name),
        "api": entry.addresses(),
        "app": app(context),
        "ca": path(&context.ca),
        "credentials": credentials(context),
        "cert": path(&context.cert),
        "key": path(&context.key),
        "token_file": context.token.as_deref().and_then(|token| token.strip_prefix('@')),
    })
}

fn app(context: &Context) -> &str {
    context.app.as_deref().unwrap_or("default")
}

fn credentials(context: &Context) -> &'static str {
    match (&context.cert, &context.token) {
        (Some(_), _) => "certificate",
        (None, Some(_)) => "token",
        (None, None) => "none",
    }
}

fn parse_name(name: &str) -> Result<String, String> {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-_.:".contains(character);
    match (1..=NAME_LEN_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        true => Ok(name.to_owned()),
        false => Err(format!("a name has 1 to {NAME_LEN_MAX} letters, digits and the characters - _ . :")),
    }
}
