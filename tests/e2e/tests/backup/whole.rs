//! Runs a month's worth of operator tasks in one test.

use std::{collections::BTreeSet, sync::Arc};

use chaos_tests::{
    api::Api,
    evidence::{Key, Terminal},
    terminal::{Handle, Profile},
    world::World,
};
use harness::{
    eventually,
    site::{Site, printed},
};
use tokio::runtime::Runtime;

use crate::backup::operator::{back_up, grow, new_site, restore};

const TERMINALS: u32 = 1_000;
/// So many are away while the last pushes are accepted.
const AWAY: usize = 250;

/// Terminals with lasting sessions, which connect to any node that takes them.
struct Fleet {
    world: Arc<World>,
    handles: Vec<Handle>,
    /// By their keys.
    accepted: Vec<u64>,
    _runtime: Runtime,
}

impl Fleet {
    fn connect(site: &Site) -> Self {
        let runtime = Runtime::new().unwrap();
        let _inside = runtime.enter();
        let (api, world) = (Api::new(&site.cluster).unwrap(), Arc::new(World::default()));
        world.set_calm(true);
        let terminals: Vec<_> = (0..TERMINALS).map(Terminal).collect();
        let tokens = runtime.block_on(api.credentials(&terminals)).unwrap();
        let edges: Vec<_> = site.cluster.nodes.iter().map(|node| node.at(node.ports.mqtt)).collect();
        let start = |(terminal, token)| {
            let filters = vec!["news".to_owned()];
            let plain = Profile {
                persistent: true,
                publishes: false,
                has_will: false,
                filters,
                ..Profile::of(terminal)
            };
            Handle::start(plain, token, edges.clone(), world.clone(), 1)
        };
        let handles = terminals.into_iter().zip(tokens).map(start).collect();
        eventually("all have subscribed", || world.subscribers("news").len() == TERMINALS as usize);
        Self { world, handles, accepted: Vec::new(), _runtime: runtime }
    }

    /// To everybody, by name and by subscription in turn.
    fn push(&mut self, site: &Site) {
        let key = Key(self.accepted.len() as u64);
        let to = if key.0.is_multiple_of(2) { "all" } else { "topic" };
        let mut push = site
            .command(&format!("push --json --topic news --to {to} --idempotency-key {} --payload", key.0));
        let answer =
            crate::backup::json(push.arg(String::from_utf8(key.payload()).unwrap()).output().unwrap());
        self.accepted.push(answer["push"].as_u64().unwrap());
    }

    /// With a push before, and one while it is drained.
    fn drain(&mut self, site: &Site, id: u64) {
        self.push(site);
        site.ok(&format!("cluster drain {id} --no-wait"));
        self.push(site);
        site.ok(&format!("cluster drain {id}"));
        self.wait_online(TERMINALS as usize);
    }

    fn wait_online(&self, count: usize) {
        eventually("they are connected", || self.world.online().len() == count);
    }

    /// By the terminals' account and by the cluster's.
    fn have_everything(&self, site: &Site) {
        eventually("every terminal has every push", || {
            let evidence = self.world.evidence();
            let had: BTreeSet<_> = evidence.receptions.iter().map(|it| (it.terminal, it.key)).collect();
            had.len() == self.accepted.len() * TERMINALS as usize
        });
        for push in &self.accepted {
            eventually("it is delivered to all", || site.count(*push, "delivered") == u64::from(TERMINALS));
        }
        assert_eq!(self.world.evidence().lost_sessions, []);
    }
}

#[test]
fn three_nodes_with_a_thousand_terminals_are_backed_up_drained_lost_restored_and_whole() {
    let mut site = new_site(3, 0);
    let mut fleet = Fleet::connect(&site);
    fleet.push(&site);
    let mut backup = site.command("backup --out first --recipient @backup.pub").spawn().unwrap();
    fleet.push(&site);
    assert!(backup.wait().unwrap().success());

    for id in [1, 2, 3] {
        fleet.drain(&site, id);
        // The last one is still drained in the backup, and must not be in the new cluster.
        if id < 3 {
            site.ok(&format!("cluster undrain {id}"));
            site.wait_ready(id);
        }
    }
    fleet.have_everything(&site);

    // What is accepted for these is nowhere but in the last backup.
    fleet.handles[..AWAY].iter().for_each(|away| away.set_online(false));
    fleet.wait_online(TERMINALS as usize - AWAY);
    fleet.push(&site);
    fleet.push(&site);
    let settings = site.json("cluster settings --retained-max 77");
    assert_eq!(back_up(&site, "last")["last_push"], *fleet.accepted.last().unwrap());
    site.kill_all(&[1, 2, 3]);
    [1, 2, 3].into_iter().for_each(|id| site.empty(id));

    printed(restore(&site, "last", 1, ""));
    site.restart(1);
    grow(&mut site, &[2, 3]);
    assert_eq!(site.json("cluster settings"), settings);
    fleet.handles.iter().for_each(|handle| handle.set_online(true));
    fleet.wait_online(TERMINALS as usize);
    fleet.push(&site);
    fleet.push(&site);
    fleet.have_everything(&site);
    assert_eq!(site.cluster.panics().unwrap(), [""; 0]);
}
