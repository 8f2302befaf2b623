//! The scenarios. Each file has one, or several similar ones, and defines their clients, their steps and their figures.

mod churn;
mod conn;
mod consumers;
mod deliver;
mod drain;
mod idle;
mod kill;
mod limit;
mod million;
mod push;
mod sessions;

use anyhow::Result;
use clap::Subcommand;

use crate::{
    args::{LoadArgs, OutputArgs},
    outcome::Outcome,
    step::{Filter, Group, GroupName, Hears, Topic},
};

#[derive(Debug, Subcommand)]
pub(crate) enum Scenario {
    /// Connects clients and keeps them connected: measures the connect rate, and the cost per connection
    Conn(conn::ConnArgs),
    /// Connects no client: measures the CPU time of an idle server
    Idle(idle::IdleArgs),
    /// Connects and disconnects clients repeatedly: measures the cost per connect
    Churn(churn::ChurnArgs),
    /// Sends every message to every subscriber
    Fanout(deliver::FanoutArgs),
    /// Sends messages within pairs of one publisher and one subscriber
    #[command(name = "p2p")]
    P2p(deliver::P2pArgs),
    /// Sends messages from many publishers to few subscribers
    Fanin(deliver::FaninArgs),
    /// Sends messages to a shared subscription, so that each goes to one subscriber
    Sharedsub(deliver::SharedsubArgs),
    /// Sends messages from many publishers to one persistent member of a share; with --rate, shows whether it keeps up
    Consumer(consumers::ConsumerArgs),
    /// Lets such a consumer return to a backlog several times: measures the cost of reading it at each return
    ConsumerBacklog(consumers::BacklogArgs),
    /// Reconnects persistent sessions, and delivers the messages that were queued while they were offline
    OfflineBacklog(sessions::BacklogArgs),
    /// Drops all connections at once, and reconnects all clients
    ReconnectStorm(sessions::StormArgs),
    /// Runs fanout through a relay that only copies bytes, as a baseline for the kernel's cost on this machine
    Limit(limit::LimitArgs),
    /// Sends pushes through Carillon's API: measures the accepted rate, and the latency to terminals
    Push(push::PushArgs),
    /// Kills a cluster's leader with SIGKILL while pushes are sent. Never use it on a cluster that is in service
    KillLeader(kill::KillArgs),
    /// Kills one of a cluster's edges with SIGKILL while pushes are sent. Never use it on a cluster that is in service
    KillEdge(kill::KillArgs),
    /// Drains edges of a cluster while pushes are sent, and undrains them: see scripts/drain.sh
    Drain(drain::DrainArgs),
    /// Connects a million terminals, pushes to all, kills the leader and pushes again: see scripts/million.sh
    Million(million::MillionArgs),
}

impl Scenario {
    pub(crate) async fn run(&self) -> Result<Outcome> {
        match self {
            Self::Conn(args) => Box::pin(conn::run(args)).await,
            Self::Idle(args) => Box::pin(idle::run(args)).await,
            Self::Churn(args) => Box::pin(churn::run(args)).await,
            Self::Fanout(args) => Box::pin(deliver::fanout(args)).await,
            Self::P2p(args) => Box::pin(deliver::p2p(args)).await,
            Self::Fanin(args) => Box::pin(deliver::fanin(args)).await,
            Self::Sharedsub(args) => Box::pin(deliver::sharedsub(args)).await,
            Self::Consumer(args) => Box::pin(consumers::keep_up(args)).await,
            Self::ConsumerBacklog(args) => Box::pin(consumers::backlog(args)).await,
            Self::OfflineBacklog(args) => Box::pin(sessions::backlog(args)).await,
            Self::ReconnectStorm(args) => Box::pin(sessions::storm(args)).await,
            Self::Limit(args) => Box::pin(limit::run(args)).await,
            Self::Push(args) => Box::pin(push::run(args)).await,
            Self::KillLeader(args) => Box::pin(kill::leader(args)).await,
            Self::KillEdge(args) => Box::pin(kill::edge(args)).await,
            Self::Drain(args) => Box::pin(drain::run(args)).await,
            Self::Million(args) => Box::pin(million::run(args)).await,
        }
    }

    pub(crate) fn output(&self) -> &OutputArgs {
        let common = match self {
            Self::Conn(args) => &args.common,
            Self::Idle(args) => &args.common,
            Self::Churn(args) => &args.common,
            Self::Fanout(args) => &args.common,
            Self::P2p(args) => &args.common,
            Self::Fanin(args) => &args.common,
            Self::Sharedsub(args) => &args.common,
            Self::Consumer(args) => &args.common,
            Self::ConsumerBacklog(args) => &args.consumer.common,
            Self::OfflineBacklog(args) => &args.common,
            Self::ReconnectStorm(args) => &args.common,
            Self::Limit(args) => &args.common,
            Self::Push(args) => &args.common,
            Self::KillLeader(args) | Self::KillEdge(args) => &args.common,
            Self::Drain(args) => &args.common,
            Self::Million(args) => &args.common,
        };
        &common.output
    }
}

/// Returns a group of subscribers. Without a filter, they only connect.
fn subscribers(count: u32, tag: &str, filter: Option<Filter>, hears: Hears) -> Group {
    let id = format!("load-{tag}-s{{n}}");
    Group {
        name: GroupName::Subscribers,
        numbers: 0..count,
        id,
        first_credential: 0,
        filter,
        hears,
        topic: None,
    }
}

fn publishers(count: u32, tag: &str, topic: Topic) -> Group {
    let id = format!("load-{tag}-p{{n}}");
    Group {
        name: GroupName::Publishers,
        numbers: 0..count,
        id,
        first_credential: 0,
        filter: None,
        hears: Hears::Nothing,
        topic: Some(topic),
    }
}

fn condition(name: &str, value: impl ToString) -> (String, String) {
    (name.to_owned(), value.to_string())
}

fn load_conditions(load: &LoadArgs, qos: u8) -> [(String, String); 3] {
    let pace = match load.rate {
        Some(rate) => format!("{rate} messages/s"),
        None => format!("{} outstanding", load.outstanding),
    };
    [condition("QoS", qos), condition("payload", format!("{} bytes", load.payload)), condition("pace", pace)]
}
