//! `carillon push --batch`: reads one JSON object per push, sends the pushes in batches, and prints one line per
//! result.
//!
//! An object is either the options of `carillon push` or a request of the HTTP API. Every push gets an idempotency key,
//! so retries are safe.

use std::{
    io::Read,
    path::Path,
    time::{Duration, Instant},
};

use api::{reason::Reason, status::code_name};
use carillon_text::{Lines, Record, Records};
use cluster_grpc::admin;
use prost::Message as _;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;
use tonic::Code;

use super::{
    left_out,
    options::{PushOptions, QOS_DEFAULT, random_key},
};
use crate::cli::{
    Failure,
    client::{self, Client, level, rpc},
    input::files,
    output::{Out, note},
};

/// The maximum number of pushes in one call, as the server enforces it.
const PUSHES_MAX: usize = 1_000;
/// The maximum size of one call. It is below the server's limit, to leave room for the overhead of the call.
const LEN_MAX: usize = 4 * 1024 * 1024 - 64 * 1024;
/// The longest input line. A whole array of pushes may stand on one line.
const LINE_LEN_MAX: usize = 32 * 1024 * 1024;
/// The delay before failed pushes are retried.
const PAUSE: Duration = Duration::from_millis(100);

/// A push, and the line it was on.
#[derive(Clone)]
struct Entry {
    line: usize,
    request: admin::PushRequest,
}

/// The number of pushes with each outcome.
#[derive(Debug, Default)]
struct Tally {
    accepted: usize,
    refused: usize,
    unknown: usize,
}

pub(super) async fn push(path: &Path, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut asked = Vec::new();
    let mut len = 0;
    for record in open(path)? {
        let read = record.map_err(|error| error.to_string()).and_then(|(line, record)| match record {
            Record::Object(text) => {
                Ok((line, request(&text, &client.app).map_err(|why| format!("line {line}: {why}"))?))
            }
            Record::Line(_) => Err(format!(
                "line {line}: expected a JSON object, such as {{\"to\": \"all\", \"topic\": \"news\"}}"
            )),
        });
        let (line, request) = match read {
            Ok(read) => read,
            Err(why) => {
                // Send the pushes before the invalid line, and print their results.
                call(asked, client, out, &mut tally).await?;
                let why = format!("{why}; this line and the following lines were not pushed");
                return Err(Failure::Usage(why));
            }
        };
        let more = request.encoded_len() + 16;
        if asked.len() == PUSHES_MAX || (len + more > LEN_MAX && !asked.is_empty()) {
            call(std::mem::take(&mut asked), client, out, &mut tally).await?;
            len = 0;
        }
        len += more;
        asked.push(Entry { line, request });
    }
    call(asked, client, out, &mut tally).await?;
    tally.end()
}

/// Sends one batch, and retries the pushes that failed as unavailable or with an unknown outcome.
async fn call(
    mut asked: Vec<Entry>,
    client: &mut Client,
    out: &mut Out,
    tally: &mut Tally,
) -> Result<(), Failure> {
    level::check_pushes(asked.iter().map(|asked| &asked.request), client).await?;
    let began = Instant::now();
    while !asked.is_empty() {
        let requests = asked.iter().map(|asked| asked.request.clone()).collect();
        let request = admin::PushBatchRequest { requests };
        let answer = client.call(request, rpc!(pushes.push_batch));
        let results = match answer.await {
            Ok(answer) => answer.results,
            Err(Failure::Unknown(why)) => {
                for asked in &asked {
                    let key = &asked.request.idempotency_key;
                    tally.unknown += 1;
                    out.result(
                        &json!({
                            "line": asked.line, "code": "UNKNOWN", "reason": Reason::OutcomeUnknown.name(),
                            "message": why, "idempotency_key": key,
                        }),
                        || format!("line {}: unknown: {why} (key {key})", asked.line),
                    )?;
                }
                return Ok(());
            }
            Err(other) => return Err(other),
        };
        let is_over = began.elapsed() >= client.within();
        let mut again = Vec::new();
        for (asked, result) in asked.into_iter().zip(results) {
            let code = Code::from(i32::try_from(result.code).unwrap_or(2));
            if matches!(code, Code::Unavailable | Code::Unknown) && !is_over {
                again.push(asked);
            } else {
                tally.count(&asked, code, &result, out)?;
            }
        }
        asked = again;
        if !asked.is_empty() {
            tokio::time::sleep(PAUSE).await;
        }
    }
    Ok(())
}

impl Tally {
    fn count(
        &mut self,
        asked: &Entry,
        code: Code,
        result: &admin::PushResult,
        out: &mut Out,
    ) -> Result<(), Failure> {
        let line = asked.line;
        if let Some(answer) = result.response.as_ref().filter(|_| code == Code::Ok) {
            self.accepted += 1;
            let admin::PushResponse { push, audience, repeated, online_only, unknown, warnings } = answer;
            warnings.iter().for_each(|warning| note(&format!("line {line}: warning: {warning}")));
            let json = json!({ "line": line, "push": push, "audience": audience, "repeated": repeated, "online_only": online_only, "unknown": unknown });
            let only = if *online_only { ", if online" } else { "" };
            return out.result(&json, || {
                format!("line {line}: push {push} is accepted for {audience}{only}{}", left_out(unknown))
            });
        }
        let (counter, word) = match code {
            Code::Unknown => (&mut self.unknown, "unknown"),
            _ => (&mut self.refused, "refused"),
        };
        *counter += 1;
        let admin::PushResult { message, reason, .. } = result;
        let code = code_name(code);
        let key = &asked.request.idempotency_key;
        let json = json!({
            "line": line, "code": code, "reason": reason, "message": message, "idempotency_key": key,
        });
        out.result(&json, || format!("line {line}: {word}: {}", client::describe(message, code, reason)))
    }

    fn end(self) -> Result<(), Failure> {
        let Self { accepted, refused, unknown } = self;
        let told = format!("{accepted} accepted, {refused} refused, {unknown} unknown");
        match (refused, unknown) {
            (0, 0) => Ok(()),
            (_, 0) => Err(Failure::Refused(told)),
            _ => Err(Failure::Unknown(told)),
        }
    }
}

fn open(path: &Path) -> Result<Records<'static>, Failure> {
    let source: Box<dyn Read + Send> = match path.as_os_str() == "-" {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(|error| files::named(path, &error))?),
    };
    let lines = Lines::new(source, LINE_LEN_MAX)
        .map_err(|error| Failure::Usage(files::named(path, &error).to_string()))?;
    Ok(Records::new(lines))
}

/// The fields that distinguish a request of the HTTP API from [`PushOptions`].
#[derive(Deserialize)]
struct Shape {
    audience: Option<IgnoredAny>,
    qos: Option<IgnoredAny>,
}

fn request(text: &str, app: &str) -> Result<admin::PushRequest, String> {
    let shape: Shape = files::json(text)?;
    if shape.audience.is_none() {
        return files::json::<PushOptions>(text)?.into_request(app).map_err(|failure| failure.to_string());
    }
    let mut request: admin::PushRequest = api::from_json("carillon.v1.PushRequest", text)?;
    if shape.qos.is_none() {
        request.qos = QOS_DEFAULT;
    }
    if request.app.is_empty() {
        app.clone_into(&mut request.app);
    }
    if request.idempotency_key.is_empty() {
        request.idempotency_key = random_key();
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_what_the_options_say_and_nothing_else() {
        let text = r#"{"to": "tag:os=tv", "topic": "news", "payload": "hi", "qos": 2, "ttl": "1h", "urgent": true,
            "content-type": "text/plain", "user-properties": ["a=b"], "collapse-key": "score"}"#;
        let request = request(text, "shop").expect("a line");
        assert_eq!((request.app.as_str(), request.qos, request.ttl_ms), ("shop", 2, 3_600_000));
        assert_eq!((request.priority(), request.collapse_key.as_str()), (admin::Priority::Urgent, "score"));
        assert!(!request.idempotency_key.is_empty());
        assert_eq!(request.release, None);
        for wrong in [
            "{}",
            r#"{"to": "all"}"#,
            r#"{"to": "al", "topic": "t"}"#,
            r#"{"to": "all", "topic": "t", "typo": 1}"#,
            r#"{"to": "all", "topic": "t", "user-properties": ["x"]}"#,
            r#"{"to": "all", "topic": "t", "ttl": "soon"}"#,
        ] {
            assert!(super::request(wrong, "shop").is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_line_cannot_read_a_file() {
        let line = r#"{"to": "all", "topic": "t", "payload-file": "payload.bin"}"#;
        assert!(request(line, "shop").expect_err("unknown key").contains("unknown field"));
    }

    #[test]
    fn a_line_releases_as_the_options_do() {
        use admin::release::Pace;

        let release = |fields: &str| {
            let text = format!(r#"{{"to": "all", "topic": "t", {fields}}}"#);
            request(&text, "shop").map(|request| request.release.expect("a release"))
        };
        let at = release(r#""at": "2026-12-24T18:00:00Z", "over": "1h""#).expect("a schedule with a pace");
        assert_eq!((at.at.as_str(), at.pace), ("2026-12-24T18:00:00Z", Some(Pace::OverMs(3_600_000))));
        assert_eq!(release(r#""per-second": 500"#).expect("a pace").pace, Some(Pace::PerSecond(500)));
        let staged = release(r#""stages": "5%/10m/90%,100%", "halt": true"#).expect("stages").pace;
        let Some(Pace::Stages(staged)) = staged else { panic!("{staged:?}") };
        assert_eq!((staged.on_low(), staged.stages.len()), (admin::OnLow::Halt, 2));
        assert_eq!(staged.stages[0], admin::Stage { upto: 500, wait_ms: 600_000, delivered_min: 9_000 });
        for (wrong, why) in [
            (r#""per-second": 5, "over": "1h""#, "exclude"),
            (r#""halt": true"#, "needs stages"),
            (r#""over": "soon""#, "over: "),
            (r#""stages": "5""#, "stages: "),
        ] {
            let error = release(wrong).expect_err(wrong);
            assert!(error.contains(why), "{wrong}: {error}");
        }
    }
}
