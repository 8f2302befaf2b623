//! Collects the metrics in which the control nodes report their longest pieces of work.

use std::{cell::RefCell, collections::BTreeMap, net::SocketAddr, rc::Rc, time::Duration};

use harness::http::Request;
use tokio::{
    task::spawn_local,
    time::{sleep, timeout},
};

use crate::figures::Findings;

/// Each figure with its gauge, in seconds. A node that lacks a gauge adds no figure.
const GAUGES: [(&str, &str); 2] = [
    ("longest leader turn", "carillon_leader_longest_turn_seconds"),
    ("longest log entry", "carillon_apply_longest_seconds"),
];
/// A gauge covers at least a minute.
const READ_EVERY: Duration = Duration::from_secs(20);
/// The leader updates its gauge five times a second.
const UPDATED_WITHIN: Duration = Duration::from_millis(300);

/// The highest value of each figure and set of labels.
type Highest = BTreeMap<(&'static str, String), f64>;

#[derive(Debug)]
pub(super) struct Longest {
    nodes: Vec<SocketAddr>,
    of_step: RefCell<Highest>,
    of_run: RefCell<Highest>,
}

impl Longest {
    /// `nodes` are HTTP addresses.
    pub(super) fn watch(nodes: Vec<SocketAddr>) -> Rc<Self> {
        let longest = Rc::new(Self { nodes, of_step: RefCell::default(), of_run: RefCell::default() });
        let weak = Rc::downgrade(&longest);
        spawn_local(async move {
            while let Some(longest) = weak.upgrade() {
                longest.read().await;
                drop(longest);
                sleep(READ_EVERY).await;
            }
        });
        longest
    }

    async fn read(&self) {
        for &node in &self.nodes {
            // A node that was killed does not respond.
            let request = Request::new("GET /metrics").send(node, None);
            let Ok(Ok(response)) = timeout(Duration::from_secs(2), request).await else { continue };
            let page = response.text();
            for highest in [&self.of_step, &self.of_run] {
                raise(&mut highest.borrow_mut(), &page);
            }
        }
    }

    /// A step's figure includes up to two minutes before the step.
    pub(super) async fn end_step(&self, step: &str, found: &mut Findings) {
        sleep(UPDATED_WITHIN).await;
        self.read().await;
        let highest = self.of_step.take();
        for (figure, _) in GAUGES {
            let values = highest.iter().filter(|((of, _), _)| *of == figure).map(|(_, seconds)| *seconds);
            found.add(&format!("{step}: {figure}, CPU"), values.fold(f64::NAN, f64::max) * 1e6, "µs");
        }
    }

    pub(super) fn end_run(&self, found: &mut Findings) {
        for ((figure, labels), seconds) in self.of_run.take() {
            found.add(&format!("{figure}{labels}, CPU"), seconds * 1e6, "µs");
        }
    }
}

fn raise(highest: &mut Highest, page: &str) {
    for (figure, gauge) in GAUGES {
        for (labels, value) in page.lines().filter_map(|line| line.strip_prefix(gauge)?.rsplit_once(' ')) {
            let highest = highest.entry((figure, labels.to_owned())).or_default();
            *highest = highest.max(value.parse().unwrap_or(0.0));
        }
    }
}
