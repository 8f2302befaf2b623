//! `carillon events`: streams an app's events, and selects which events the cluster records for the app.

use clap::{ArgGroup, Args, Subcommand};
use cluster_grpc::admin;
use serde_json::json;

use crate::cli::{
    Failure,
    client::{Client, is_broken, refused, rpc},
    output::{Out, note, restored, time},
};

/// The longest payload that is printed as text. For a longer one, only the size is printed.
const SHOWN_CHARS_MAX: usize = 200;

#[derive(Debug, Args)]
#[command(disable_help_subcommand = true)]
pub(super) struct EventsArgs {
    /// Continue after this cursor [default: the oldest stored event]
    #[arg(long, value_name = "CURSOR")]
    from: Option<String>,
    /// With --follow, skip the stored events and print only new ones
    #[arg(long, conflicts_with = "from", requires = "follow")]
    from_now: bool,
    /// Keep waiting for new events, also across leader changes
    #[arg(long)]
    follow: bool,
    #[command(subcommand)]
    command: Option<EventsCommand>,
}

#[derive(Debug, Subcommand)]
enum EventsCommand {
    /// Select the events to record for the app, replacing the previous selection
    #[command(visible_alias = "set", group(ArgGroup::new("what").required(true).multiple(true)))]
    Choose {
        /// Record messages published to topics that match this filter; may be repeated
        #[arg(long = "topic", value_name = "FILTER", group = "what")]
        topics: Vec<String>,
        /// Record connects and disconnects
        #[arg(long, group = "what")]
        connections: bool,
        /// Record no events; stored events remain readable
        #[arg(long, group = "what", conflicts_with_all = ["topics", "connections"])]
        nothing: bool,
    },
    /// Show which events are recorded for the app
    #[command(visible_alias = "show")]
    Chosen,
}

pub(super) async fn run(args: EventsArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let app = client.app.clone();
    let choice = match args.command {
        None => return follow(args, client, out).await,
        Some(_) if args.from.is_some() || args.follow => {
            return Err(Failure::Usage(
                "--from and --follow apply only when reading events: omit them here".to_owned(),
            ));
        }
        Some(EventsCommand::Choose { topics, connections, .. }) => {
            let request = admin::EventChoice { app, connections, topics };
            client.call(request, rpc!(events.choose)).await?
        }
        Some(EventsCommand::Chosen) => chosen(client).await?,
    };
    let json = json!({ "app": choice.app, "connections": choice.connections, "topics": choice.topics });
    out.result(&json, || in_words(&choice).unwrap_or_else(|| none_chosen(&choice)))
}

async fn chosen(client: &mut Client) -> Result<admin::EventChoice, Failure> {
    let request = admin::GetEventChoiceRequest { app: client.app.clone() };
    client.call(request, rpc!(events.get_choice)).await
}

fn in_words(choice: &admin::EventChoice) -> Option<String> {
    let connections = choice.connections.then(|| "connects and disconnects".to_owned());
    let topics = choice.topics.iter().map(|filter| format!("messages published to {filter}"));
    connections.into_iter().chain(topics).reduce(|all, one| format!("{all}\n{one}"))
}

fn none_chosen(choice: &admin::EventChoice) -> String {
    format!(
        "app {} records no connects, disconnects or messages: select some with `carillon events choose`",
        choice.app
    )
}

/// Prints one line per event, or with `--json` one object per message. A broken stream is resumed after the last
/// message.
async fn follow(args: EventsArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    if out.is_for_people() {
        let choice = chosen(client).await?;
        if in_words(&choice).is_none() {
            note(&none_chosen(&choice));
        }
    }
    let mut request = admin::EventsRequest {
        app: client.app.clone(),
        cursor: args.from.unwrap_or_default(),
        from_now: args.from_now,
        until_now: !args.follow,
    };
    let read = read(&mut request, client, out).await;
    if out.is_for_people() && !request.cursor.is_empty() {
        note(&format!("continue with --from {}", request.cursor));
    }
    read
}

/// Reads the stream, and leaves the last cursor in `request`.
async fn read(request: &mut admin::EventsRequest, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let mut is_first = true;
    loop {
        let mut stream = client.call(request.clone(), rpc!(events.follow)).await?;
        loop {
            match stream.message().await {
                // A keep-alive message.
                Ok(Some(message)) if !is_first && message.cursor == request.cursor => {}
                Ok(Some(message)) => {
                    show(&message, out)?;
                    (request.cursor, request.from_now, is_first) = (message.cursor, false, false);
                }
                Ok(None) if request.until_now => return Ok(()),
                Ok(None) => break,
                Err(status) if is_broken(status.code()) => break,
                Err(status) => return Err(refused(&status)),
            }
        }
        client.broken();
    }
}

fn show(message: &admin::EventsResponse, out: &mut Out) -> Result<(), Failure> {
    if !out.is_for_people() {
        let events: Vec<_> = message.events.iter().map(outbound::events::event_as_json).collect();
        let mut json = json!({ "cursor": message.cursor, "missed": message.missed, "events": events });
        if let Some(gap) = message.lost {
            json["lost"] = restored::gap_json(gap);
        }
        return out.json(&json);
    }
    if let Some(gap) = message.lost {
        note(&restored::gap_words("events", gap));
    } else if message.missed {
        note("events were missed: they are no longer stored");
    }
    if out.is_csv() {
        return out.json(&message.events.iter().map(outbound::events::event_as_json).collect::<Vec<_>>());
    }
    message.events.iter().for_each(|event| out.text(&line(event)));
    Ok(())
}

fn line(event: &admin::Event) -> String {
    let what = match event.kind.as_str() {
        "connected" => format!("to node {} from {}, MQTT {}", event.edge, event.address, event.protocol),
        "disconnected" if event.code == 0 => format!("({})", event.reason),
        "disconnected" => format!("({}, 0x{:02X})", event.reason, event.code),
        "published" => format!("to {:?} with QoS {}: {}", event.topic, event.qos, payload(&event.payload)),
        "address-removed" => format!("({} no longer knows the address)", event.service()),
        _ => String::new(),
    };
    format!("{}  {}  {} {what}", time(event.at_ms), event.terminal.escape_debug(), event.kind)
}

fn payload(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().nth(SHOWN_CHARS_MAX).is_none() => format!("{text:?}"),
        _ => format!("{} bytes", bytes.len()),
    }
}
