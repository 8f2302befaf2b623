//! `carillon trace`: prints the live trace of one terminal or one push. If the stream breaks, the command prints a
//! `gap` event and reopens it.

use std::{convert::Infallible, time::Duration};

use clap::{Args, Subcommand};
use cluster_grpc::admin;
use serde::Serialize;
use tonic::Code;

use crate::{
    cli::{
        Failure,
        client::{Client, refused, rpc},
        output::{Out, is_hidden, time},
    },
    config::parse_duration,
};

#[derive(Debug, Args)]
pub(super) struct TraceArgs {
    #[command(subcommand)]
    pub subject: Subject,
    /// Stop after this duration [default: at Ctrl-C]
    #[arg(long = "for", global = true, value_name = "DURATION", value_parser = parse_duration)]
    pub lasts: Option<Duration>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Subject {
    /// Trace a terminal's connections, subscriptions, messages and pushes; it need not be connected or registered
    Terminal {
        /// The terminal id
        id: String,
    },
    /// Trace the delivery of a push to each terminal that has not received it yet
    Push {
        /// The id of the push
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
    },
}

#[derive(Serialize)]
struct Event {
    at_us: u64,
    node: u64,
    kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    terminal: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<u64>,
    detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
}

pub(super) async fn run(args: TraceArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let (terminal, push) = match args.subject {
        Subject::Terminal { id } => (id, 0),
        Subject::Push { id } => (String::new(), id),
    };
    let request = admin::TraceRequest { app: client.app.clone(), terminal, push };
    let mut stream = open(&request, client).await?;
    let following = async {
        loop {
            show_all(&mut stream, push != 0, out).await?;
            let detail =
                "the connection to the node that collected this trace was lost: events may be missing here"
                    .to_owned();
            let gap = admin::TraceEvent {
                at_us: net::live_trace::now_us(),
                kind: "gap".to_owned(),
                detail,
                ..Default::default()
            };
            show(gap, false, out)?;
            client.broken();
            stream = open(&request, client).await?;
        }
    };
    match tokio::time::timeout(args.lasts.unwrap_or(Duration::MAX), following).await {
        Ok(Err::<Infallible, Failure>(failure)) => Err(failure),
        Err(_) => Ok(()),
    }
}

type Stream = tonic::Streaming<admin::TraceResponse>;

async fn open(request: &admin::TraceRequest, client: &mut Client) -> Result<Stream, Failure> {
    client.call(request.clone(), rpc!(diagnosis.trace)).await
}

/// Prints events until the stream breaks.
async fn show_all(stream: &mut Stream, is_of_push: bool, out: &mut Out) -> Result<(), Failure> {
    loop {
        match stream.message().await {
            Ok(Some(message)) => {
                message.events.into_iter().try_for_each(|event| show(event, is_of_push, out))?
            }
            Err(status)
                if !matches!(
                    status.code(),
                    Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal
                ) =>
            {
                return Err(refused(&status));
            }
            _ => return Ok(()),
        }
    }
}

fn show(event: admin::TraceEvent, is_of_push: bool, out: &mut Out) -> Result<(), Failure> {
    let admin::TraceEvent { at_us, node, kind, terminal, push, detail, lost } = event;
    let some = |number| Some(number).filter(|number| *number != 0);
    let event = Event { at_us, node, kind, terminal, push: some(push), detail, lost: some(lost) };
    out.result(&event, || event.line(is_of_push))
}

impl Event {
    /// Formats the event as a single line, even if a device has put control characters into a name.
    fn line(&self, is_of_push: bool) -> String {
        let at = time(self.at_us / 1_000).replace(" UTC", &format!(".{:03} UTC", self.at_us / 1_000 % 1_000));
        let node = if self.node == 0 { String::new() } else { format!("node {}", self.node) };
        let other = match is_of_push {
            true => (!self.terminal.is_empty()).then(|| format!("{:?}", self.terminal)),
            false => self.push.map(|push| format!("push {push}")),
        };
        let words: Vec<_> =
            other.into_iter().chain([self.detail.clone()]).filter(|part| !part.is_empty()).collect();
        let line = format!("{at}  {node:<7}  {:<13}  {}", self.kind, words.join(": "));
        line.trim_end().replace(is_hidden, " ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_a_device_is_called() {
        let (kind, terminal, detail) = ("written".to_owned(), "tv\n\u{1b}[2J".to_owned(), "a\nb".to_owned());
        let event = Event { at_us: 1_007_000, node: 4, kind, terminal, push: Some(9), detail, lost: None };
        assert_eq!(
            event.line(true),
            r#"1970-01-01 00:00:01.007 UTC  node 4   written        "tv\n\u{1b}[2J": a b"#
        );
        assert!(event.line(false).ends_with("written        push 9: a b"));
    }
}
