//! The arguments of `carillon app`.

use clap::{Args, Subcommand, ValueEnum};

/// How much an app may have; 0: no bound.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(in crate::cli) struct QuotaArgs {
    /// Most registered terminals
    #[arg(long, value_name = "N")]
    pub terminals: Option<u64>,
    /// Most connections, in the whole cluster
    #[arg(long, value_name = "N")]
    pub connections: Option<u64>,
    /// Most accepted pushes a second, PUBLISH with QoS 1 and 2 among them
    #[arg(long, value_name = "N")]
    pub pushes_per_s: Option<u64>,
    /// Most pushes at once, before that rate holds; 0: as many as in a second
    #[arg(long, value_name = "N")]
    pub pushes_burst: Option<u64>,
    /// Most bytes of messages: of pushes until they are purged, and retained
    #[arg(long, value_name = "N")]
    pub stored_bytes: Option<u64>,
    /// Most subscriptions of each session, up to 100000; 0: as mqtt.subscriptions_per_session says
    #[arg(long, value_name = "N")]
    pub subscriptions: Option<u32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(in crate::cli) enum UnknownIds {
    /// Push to the registered terminals, and name the others
    Skip,
    /// Refuse the push
    Refuse,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(in crate::cli) enum DeniedPublish {
    /// End the connection, unless MQTT 5 can refuse the message
    Disconnect,
    /// Drop the message and keep the connection, as mosquitto does
    Drop,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AppCommand {
    /// Adds an app
    Create {
        /// Its name: a-z 0-9 - _ .
        name: String,
        #[command(flatten)]
        quotas: QuotaArgs,
        /// What a push to a list does if some of its ids are not registered
        #[arg(long, value_name = "skip|refuse")]
        unknown_ids: Option<UnknownIds>,
        /// What happens when a terminal publishes to a topic that it may not use
        #[arg(long, value_name = "disconnect|drop")]
        denied_publish: Option<DeniedPublish>,
    },
    /// What an app has, and how much it may have
    Get {
        /// Its name
        name: String,
    },
    /// Changes an app's quotas and settings; what is not given stays
    Update {
        /// Its name
        name: String,
        #[command(flatten)]
        quotas: QuotaArgs,
        /// What a push to a list does if some of its ids are not registered
        #[arg(long, value_name = "skip|refuse")]
        unknown_ids: Option<UnknownIds>,
        /// What happens when a terminal publishes to a topic that it may not use
        #[arg(long, value_name = "disconnect|drop")]
        denied_publish: Option<DeniedPublish>,
    },
    /// Deletes an app and everything of it
    Delete {
        /// Its name
        name: String,
        /// Its name again
        #[arg(long, value_name = "NAME")]
        confirm: String,
    },
    /// All apps
    List,
}
