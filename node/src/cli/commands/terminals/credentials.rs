//! `carillon terminal credential`.

use std::{
    io::{Read, Write as _},
    path::Path,
    time::Duration,
};

use cluster_grpc::admin;
use serde_json::json;

use super::{Permissions, registration};
use crate::{
    cli::{
        Failure,
        client::{self, Client, rpc},
        input::{format::Format, terminal_list::List},
        output::Out,
    },
    private_file::PrivateFile,
};

/// The number of credentials requested per call. It bounds memory, and the work that a retry repeats.
const CREDENTIALS_PER_CALL: usize = 2_000;

/// The lifetime and permissions of the credentials to issue.
pub(super) struct CredentialOptions {
    pub ttl: Duration,
    pub may: Permissions,
}

/// Returns `None`, which allows everything, if no filter is given. Only empty filters give an empty list, which allows
/// nothing.
pub(super) fn filters(given: &[String]) -> Option<admin::Filters> {
    let filters = given.iter().filter(|filter| !filter.is_empty()).cloned().collect();
    (!given.is_empty()).then_some(admin::Filters { filters })
}

/// Issues one credential and prints it as JSON, even without `--json`, because only programs use it.
pub(super) async fn credential(
    id: String,
    options: &CredentialOptions,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut issued = issue(vec![id], options, client).await?;
    let credential =
        issued.pop().ok_or_else(|| Failure::Refused("the node returned no credential".to_owned()))?;
    out.json(&credential_json(&credential))
}

pub(super) fn credential_json(credential: &admin::Credential) -> serde_json::Value {
    json!({
        "terminal": credential.terminal,
        "username": credential.username,
        "token": credential.token,
        "expires": credential.expires,
        "edges": credential.edges,
        "listeners": credential.listeners,
    })
}

pub(super) async fn credentials(
    all: &[String],
    file: &Path,
    options: &CredentialOptions,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut written = PrivateFile::create(file)?;
    for (done, chunk) in (0..).step_by(CREDENTIALS_PER_CALL).zip(all.chunks(CREDENTIALS_PER_CALL)) {
        let issued = issue(chunk.to_vec(), options, client).await.map_err(|failure| match done {
            0 => failure,
            _ => failure.after(&format!(
                "the first {done} of {} terminals are registered, and no file was written",
                all.len()
            )),
        });
        for credential in issued? {
            writeln!(written, "{} {} {}", credential.terminal, credential.username, credential.token)?;
        }
    }
    written.finish()?;
    out.result(&json!({ "credentials": all.len(), "file": file }), || {
        format!("{} credentials are in {}", all.len(), file.display())
    })
}

/// Reads the ids in a file, or in `stdin` if the path is `-`.
pub(super) fn read_ids(
    path: &Path,
    format: Option<Format>,
    stdin: impl Read + Send + 'static,
) -> Result<Vec<String>, String> {
    match path.as_os_str() == "-" {
        true => ids(List::new(stdin, format)?),
        false => ids(registration::open(path, format)?),
    }
}

fn ids(mut list: List<'_>) -> Result<Vec<String>, String> {
    let mut ids = Vec::new();
    while let Some(terminal) = list.next() {
        ids.push(without_spaces(terminal?.id).map_err(|why| format!("line {}: {why}", list.line()))?);
    }
    if ids.is_empty() { Err("the file contains no id".to_owned()) } else { Ok(ids) }
}

/// Refuses an id with a space, because spaces separate the fields in a file of credentials.
pub(super) fn without_spaces(id: String) -> Result<String, String> {
    match id.contains(char::is_whitespace) {
        true => {
            Err("an id with a space cannot be written to a file of credentials: request its credential separately, \
                 without --out"
                .to_owned())
        }
        false => Ok(id),
    }
}

/// Returns the credentials for `ids`. If the stream breaks, the whole call is retried.
async fn issue(
    ids: Vec<String>,
    options: &CredentialOptions,
    client: &mut Client,
) -> Result<Vec<admin::Credential>, Failure> {
    let request = admin::IssueCredentialsRequest {
        app: client.app.clone(),
        ids,
        ttl_s: options.ttl.as_secs().max(1),
        publish: filters(&options.may.publish),
        subscribe: filters(&options.may.subscribe),
    };
    let issued = client.call(
        request,
        rpc!(terminals.issue_credentials, |channel, request| async move {
            let mut stream = client::terminals(channel).issue_credentials(request).await?.into_inner();
            let mut issued = Vec::new();
            while let Some(page) = stream.message().await? {
                issued.extend(page.credentials);
            }
            Ok(tonic::Response::new(issued))
        }),
    );
    issued.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_one_a_line() {
        let id_lines = |text: &str| List::new(text.as_bytes(), None).and_then(ids);
        assert_eq!(id_lines("tv-1\r\n\n  tv-2\n"), Ok(vec!["tv-1".to_owned(), "tv-2".to_owned()]));
        assert!(id_lines("id\ntv 2").expect_err("space").starts_with("line 2:"));
        assert!(id_lines("\n").is_err());
    }

    #[test]
    fn a_dash_reads_the_ids_from_standard_input() {
        assert_eq!(read_ids(Path::new("-"), None, &b"tv-1\n"[..]), Ok(vec!["tv-1".to_owned()]));
    }
}
