//! Configures and starts Raft on the open databases, and spawns the member's background tasks.

use std::{sync::Arc, time::Duration};

use cluster_proto::NodeId;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use tables::Tables;
use tokio::{runtime::Handle, sync::watch};

use super::{
    Inner,
    running::{Running, Storage},
};
use crate::{
    Options,
    clock::Clock,
    consistency::{DivergedMarker, Repairer, Replicas, Watcher},
    data_dir::open::OpenError,
    group::{
        fast_failover::FastFailover,
        heartbeat,
        housekeeping::Housekeeping,
        level::LevelRaiser,
        raft_log::RaftLog,
        reads::Reads,
        rejoin::{Readmission, VoterCheck},
    },
    leadership::{self, Leadership, Positions},
    log_trust::{Acknowledged, LeaderContact, LocalLogTrust},
    network::Network,
    old_cluster,
    proposer::Proposer,
    reclaim::Reclaimer,
    state_machine::{Raft, RaftTables},
    transport::Transport,
};

impl Inner {
    pub(super) async fn start(
        options: &Options,
        running: &Running,
        tables: Tables,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, OpenError> {
        let Running { runtime, storage, .. } = running;
        let differs_since = DivergedMarker::new(&options.data_dir).read();
        old_cluster::introduce(&tables, &*transport);
        let trust = LocalLogTrust::new(storage.log.clone());
        let leader_contact = LeaderContact::new();
        let config = config(options, differs_since.is_none() && trust.is_complete())?;
        let network = Network::new(options.node, transport.clone(), storage.log.clone());
        let raft = start_raft(&runtime.handle, options.node, config, storage, network.clone()).await?;
        let clock = Clock::new(options.node, options.clock.clone(), tables.applied().at_ms);
        let trust_and_time = (trust.clone(), clock.clone(), leader_contact.clone());
        let replicas = Replicas::new(options, raft.clone(), tables.clone(), trust_and_time, differs_since);
        let (changes, leadership) = watch::channel(Leadership::default());
        let (moves, positions) = watch::channel(Positions::default());
        let (mut proposer, propose) = Proposer::new(RaftLog {
            raft: raft.clone(),
            tables: tables.clone(),
            leadership: leadership.clone(),
            clock: clock.clone(),
        });
        proposer.compresses = options.compress_batches;
        let (reads, read) = Reads::new(raft.clone(), tables.clone());
        runtime.spawn(health::task(
            "raft_state",
            leadership::follow(raft.clone(), changes, moves, network.book),
        ));
        runtime.spawn(health::task(
            "raft_heartbeat",
            heartbeat::beat(raft.clone(), leadership.clone(), options.heartbeat),
        ));
        runtime.spawn(health::task("proposer", propose));
        runtime.spawn(health::task("reads", read));
        let inner = Self {
            addresses: options.addresses.clone(),
            data_dir: options.data_dir.clone(),
            answer_within: options.answer_within,
            lease: options.election_timeout.1,
            raft,
            tables,
            progress: storage.progress.clone(),
            snapshots: storage.snapshots.clone(),
            transport,
            proposer: Mutex::new(Some(proposer.clone())),
            reads,
            leadership,
            positions,
            failed: watch::Sender::new(None),
            is_apply_stuck: watch::Sender::new(false),
            disks: Arc::default(),
            voters: Default::default(),
            founded: Arc::default(),
            replicas,
            trust,
            high_water_marks: network.high_water_marks,
            obstacles: watch::Sender::default(),
            leader_contact,
            old_callers: Mutex::default(),
            may_displace: false.into(),
            clock,
            running: Mutex::new(None),
        };
        inner.spawn_upkeep(options, running, proposer, network.acknowledged);
        Ok(inner)
    }

    fn spawn_upkeep(
        &self,
        options: &Options,
        running: &Running,
        proposer: Proposer,
        acknowledged: Acknowledged,
    ) {
        let Running { runtime, storage, .. } = running;
        runtime.spawn(health::task("housekeeping", self.housekeeping(options, storage).run()));
        runtime.spawn(health::task("reclaim_space", self.reclaimer(options, storage).run()));
        runtime.spawn(health::task("raise_level", self.raiser(options, proposer.clone()).run()));
        runtime.spawn(health::task("voter_check", self.voter_check(options).run()));
        runtime.spawn(health::task("readmission", self.readmission(acknowledged).run()));
        runtime.spawn(health::task("compare_replicas", self.watcher(options, storage, proposer).run()));
        runtime
            .spawn(health::task("fast_failover", self.fast_failover(options).run(self.leadership.clone())));
    }

    fn fast_failover(&self, options: &Options) -> FastFailover {
        FastFailover {
            raft: self.raft.clone(),
            transport: self.transport.clone(),
            replicas: self.replicas.clone(),
            leader_contact: self.leader_contact.clone(),
            heartbeat: options.heartbeat,
        }
    }

    fn housekeeping(&self, options: &Options, storage: &Storage) -> Housekeeping {
        Housekeeping {
            raft: self.raft.clone(),
            log: storage.log.clone(),
            tables: self.tables.clone(),
            progress: storage.progress.clone(),
            replicas: self.replicas.clone(),
            data_dir: options.data_dir.clone(),
            disk_reserve_bytes: options.disk_reserve_bytes,
            disks: self.disks.clone(),
            is_apply_stuck: self.is_apply_stuck.clone(),
            log_keep: options.log_keep,
            snapshot_every: options.snapshot_every,
            leadership: self.leadership.clone(),
            positions: self.positions.clone(),
            clock: self.clock.clone(),
            failed: self.failed.clone(),
        }
    }

    fn reclaimer(&self, options: &Options, storage: &Storage) -> Reclaimer {
        Reclaimer {
            raft: self.raft.clone(),
            log: storage.log.clone(),
            tables: self.tables.clone(),
            snapshots: storage.snapshots.clone(),
            progress: storage.progress.clone(),
            replicas: self.replicas.clone(),
            data_dir: options.data_dir.clone(),
            disk_reserve_bytes: options.disk_reserve_bytes,
        }
    }

    fn raiser(&self, options: &Options, proposer: Proposer) -> LevelRaiser {
        LevelRaiser {
            raft: self.raft.clone(),
            tables: self.tables.clone(),
            transport: self.transport.clone(),
            proposer,
            leadership: self.leadership.clone(),
            replicas: self.replicas.members(),
            founded: self.founded.clone(),
            settings: options.settings,
            delay: options.level_delay,
        }
    }

    fn voter_check(&self, options: &Options) -> VoterCheck {
        VoterCheck {
            raft: self.raft.clone(),
            transport: self.transport.clone(),
            replicas: self.replicas.clone(),
            trust: self.trust.clone(),
            leadership: self.leadership.clone(),
            leader_contact: self.leader_contact.clone(),
            clock: self.clock.clone(),
            has_peers: options.has_peers,
            obstacles: self.obstacles.clone(),
        }
    }

    fn readmission(&self, acknowledged: Acknowledged) -> Readmission {
        Readmission {
            raft: self.raft.clone(),
            transport: self.transport.clone(),
            replicas: self.replicas.clone(),
            acknowledged,
            high_water_marks: self.high_water_marks.clone(),
            leadership: self.leadership.clone(),
        }
    }

    fn watcher(&self, options: &Options, storage: &Storage, proposer: Proposer) -> Watcher {
        let repairer = Repairer {
            raft: self.raft.clone(),
            transport: self.transport.clone(),
            log: storage.log.clone(),
            snapshots: storage.snapshots.clone(),
            tables: self.tables.clone(),
            options: options.of_tables(),
            failed: self.failed.clone(),
        };
        Watcher {
            replicas: self.replicas.clone(),
            leadership: self.leadership.clone(),
            mark: DivergedMarker::new(&options.data_dir),
            repairer,
            high_water_marks: self.high_water_marks.clone(),
            election_timeout: options.election_timeout.0,
            clock: self.clock.clone(),
            proposer,
        }
    }
}

async fn start_raft(
    runtime: &Handle,
    node: NodeId,
    config: Config,
    storage: &Storage,
    network: Network,
) -> Result<Raft, OpenError> {
    let machine = RaftTables::new(storage.apply.clone(), storage.snapshots.clone());
    let log = storage.log.clone();
    let starting = runtime
        // Health: the caller gets the outcome.
        .spawn(async move { Box::pin(Raft::new(node.0, Arc::new(config), network, log, machine)).await });
    let started = starting.await.map_err(|e| OpenError::Raft(e.to_string()))?;
    started.map_err(|e| OpenError::Raft(e.to_string()))
}

fn config(options: &Options, may_lead: bool) -> Result<Config, OpenError> {
    let millis = |duration: Duration| duration.as_millis() as u64;
    let config = Config {
        cluster_name: "carillon".to_owned(),
        heartbeat_interval: millis(heartbeat::patience(options)),
        enable_heartbeat: false,
        enable_tick: false,
        election_timeout_min: millis(options.election_timeout.0),
        election_timeout_max: millis(options.election_timeout.1),
        // With peers configured, campaigning also depends on the membership, so `Replicas` enables it later.
        enable_elect: may_lead && !options.has_peers && !options.accepts_joins,
        enable_pre_vote: Some(true),
        // A leader that restarts within its lease must be elected again, because its tables may lag behind what it has
        // confirmed to clients.
        enable_leader_restore: Some(false),
        // `Housekeeping` triggers snapshots and purges, because it knows the tables' durable index.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Replication reads the entry from memory while the local fsync runs.
        broadcast_submitted_on_append: Some(true),
        // A node that returns is contacted again within about one election timeout.
        backoff: Some("20ms 40ms 80ms ...200ms".to_owned()),
        ..Config::default()
    };
    config.validate().map_err(|e| OpenError::Raft(e.to_string()))
}
