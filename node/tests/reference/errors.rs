//! Generates `docs/reference/errors.md` from the status codes and reasons of the `api` crate.

use api::{reason::Reason, status::CODES};

use super::{api::prose, assert_current, table};

const INTRODUCTION: &str = "# Errors and status codes

An error has a gRPC *status code*, which says how to react, and a *reason*, which tells a program exactly what is wrong.
Over gRPC the reason is in a `google.rpc.ErrorInfo` with the domain `carillon`, as AIP-193 describes, in the trailer `grpc-status-details-bin`.
Over HTTP it is in the [JSON body](../backend/calling-the-api.md#errors).
The command line, a batch's `PushResult` and a registration's `Stop` also give the reason.
Its `metadata` holds the `field` at fault, the limit as `max`, and the other keys named below.

Reasons keep their names and meanings, but more may be added, so fall back on the status code.
Errors from the gRPC library itself (`UNIMPLEMENTED`, `DEADLINE_EXCEEDED`, `CANCELLED`) have no reason.
";

const HTTP_EXCEPTIONS: &str = "Three errors have an HTTP status of their own: `METHOD_NOT_ALLOWED` is 405, `REQUEST_TOO_LARGE` is 413, \
and `REQUEST_MALFORMED` is 415 for an unsupported content type or encoding.
";

/// Returns what a status code means for the caller.
fn meaning(code: &str) -> &'static str {
    match code {
        "INVALID_ARGUMENT" => "The request is wrong. The message says where, and what to do.",
        "UNAUTHENTICATED" => "The call has no valid token.",
        "PERMISSION_DENIED" => "The caller lacks the scope, the app or the certificate.",
        "NOT_FOUND" => "Something that the request names does not exist.",
        "ALREADY_EXISTS" => "A name or idempotency key is taken, or the cluster is already initialised.",
        "FAILED_PRECONDITION" => "The state of the cluster does not allow the call.",
        "RESOURCE_EXHAUSTED" => {
            "A limit, quota or rate limit is reached. Nothing was done, unless the message says how much."
        }
        "UNAVAILABLE" => "Nothing was done, usually because there is no leader. Retry.",
        "UNKNOWN" => "The call may or may not have taken effect.",
        "CANCELLED" => "The caller stopped sending or reading.",
        "UNIMPLEMENTED" => "The method does not exist.",
        "INTERNAL" => "Carillon failed.",
        other => panic!("a reason has the status code {other}: describe the code here"),
    }
}

#[test]
fn the_reference_of_errors_is_current() {
    let mut codes = Vec::new();
    let mut sections = String::new();
    for reasons in Reason::ALL.chunk_by(|one, other| one.code() == other.code()) {
        let (_, name, http) = CODES.into_iter().find(|(code, ..)| *code == reasons[0].code()).unwrap();
        codes.push([format!("`{name}`"), http.to_string(), meaning(name).to_owned()]);
        sections += &format!("\n## {name}\n\n| Reason | When | What to do |\n| --- | --- | --- |\n");
        for reason in reasons {
            let cells = [reason.when(), reason.advice()].map(prose);
            sections += &format!("| `{}` | {} |\n", reason.name(), cells.join(" | "));
        }
    }
    let codes = table(["Status code", "HTTP status", "Meaning"], codes);
    let page = format!("{INTRODUCTION}\n## Status codes\n\n{codes}\n{HTTP_EXCEPTIONS}{sections}");
    assert_current("errors", "crates/api/src/reason.rs", &page);
}
