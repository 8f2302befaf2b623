//! Chooses the edge to which a terminal is redirected. Each other edge is chosen in proportion to its weight.

use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use cluster_proto::drain::Destination;

use crate::listener::Kind;

/// The redirect destinations for each kind of listener. The hub sets them, and shards read them.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    wheels: ArcSwap<[Wheel; Kind::COUNT]>,
    turns: [AtomicU64; Kind::COUNT],
}

/// Addresses around a circle, each with an arc as long as its weight.
#[derive(Debug, Default)]
struct Wheel {
    /// The end of each arc, with its address.
    arcs: Vec<(u64, String)>,
    /// The distance between successive picks. It is near 0.618 of the circumference (the golden ratio), so that no
    /// address is picked many times in a row, and coprime to it, so that each cycle visits every point once.
    step: u64,
}

impl Peers {
    pub(crate) fn set(&self, destinations: Vec<Destination>) {
        let mut wheels = <[Wheel; Kind::COUNT]>::default();
        for Destination { kind, address, weight } in destinations {
            let wheel = &mut wheels[kind as usize];
            wheel.arcs.push((wheel.len() + u64::from(weight), address));
        }
        for wheel in &mut wheels {
            let len = wheel.len();
            wheel.step = (len * 618 / 1_000..len).find(|step| common_divisor(*step, len) == 1).unwrap_or(1);
        }
        self.wheels.store(wheels.into());
    }

    /// Returns the next destination for a terminal on this kind of listener, or `None` if no other edge advertises one.
    pub(crate) fn next(&self, kind: Kind) -> Option<String> {
        let wheel = &self.wheels.load()[kind as usize];
        let turn = self.turns[kind as usize].fetch_add(1, Ordering::Relaxed);
        let point = turn.wrapping_mul(wheel.step).checked_rem(wheel.len())?;
        let (_, address) = wheel.arcs.get(wheel.arcs.partition_point(|(end, _)| *end <= point))?;
        Some(address.clone())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.wheels.load().iter().all(|wheel| wheel.arcs.is_empty())
    }
}

impl Wheel {
    fn len(&self) -> u64 {
        self.arcs.last().map_or(0, |(end, _)| *end)
    }
}

fn common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { common_divisor(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers<const N: usize>(all: [(Kind, &str, u32); N]) -> Peers {
        let peers = Peers::default();
        peers.set(
            all.map(|(kind, address, weight)| Destination { kind, address: address.into(), weight }).into(),
        );
        peers
    }

    #[test]
    fn peers_of_one_kind_take_turns() {
        assert_eq!(Peers::default().next(Kind::Tcp), None);
        let peers = peers([(Kind::Tcp, "a:1", 1), (Kind::Tls, "a:2", 1), (Kind::Tcp, "b:1", 1)]);
        let first = peers.next(Kind::Tcp);
        assert_eq!(peers.next(Kind::Tls).as_deref(), Some("a:2"));
        assert_ne!(first, peers.next(Kind::Tcp));
        assert_eq!(first, peers.next(Kind::Tcp));
        assert_eq!(peers.next(Kind::Wss), None, "nobody has such a listener");
    }

    #[test]
    fn any_few_terminals_are_spread_by_the_weights() {
        let peers = peers([(Kind::Tcp, "a", 300_000), (Kind::Tcp, "full", 0), (Kind::Tcp, "b", 100_000)]);
        for _ in 0..100 {
            let told: Vec<_> = (0..40).filter_map(|_| peers.next(Kind::Tcp)).collect();
            let count = |address: &str| told.iter().filter(|told| *told == address).count();
            assert!((8..=12).contains(&count("b")) && count("a") + count("b") == 40, "{told:?}");
        }
    }
}
