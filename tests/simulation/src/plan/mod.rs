//! A [`Plan`] is all that a seed decides in advance: the [`Profile`] of the world, and a list of timed operations.

mod draw;
pub(crate) mod operation;
pub(crate) mod people;
pub(crate) mod profile;
mod races;

use std::fmt;

use rand::{RngExt as _, SeedableRng as _, rngs::ChaCha12Rng};
use serde::{Deserialize, Serialize};

use self::{
    operation::{BackEndOp, Operation},
    profile::Profile,
};
use crate::scheduler::{MS, Micros, SECOND};

/// From this seed on, one in four has phones. Below it, only one in 20 has.
const MORE_PHONES_FROM: u64 = 2_000_000;
/// From this seed on, one in eight has people. Below it, only one in 40 has.
const MORE_PEOPLE_FROM: u64 = 3_000_000;

/// From this seed on, one in three has so small a budget for each log entry that most long work is deferred.
const SMALL_STEPS_FROM: u64 = 4_000_000;

/// From this seed on, one in five deletes terminals and registers connected ones, one in ten ends with [`races`], and
/// one in 20 wakes people.
const REGISTRY_FROM: u64 = 10_000_000;

/// From this seed on, two in three of the runs that begin at the newest level combine collapse keys with plans.
const MIXED_COLLAPSES_FROM: u64 = 11_000_000;

/// From this seed on, one in eight has a copy for each Subscription Identifier.
const COPIES_FROM: u64 = 11_000_000;

/// From this seed on, one in ten changes the cluster's settings.
const SETTINGS_FROM: u64 = 12_000_000;

/// From this seed on, half of the runs with phones import native addresses and use the webhook.
const IMPORTS_FROM: u64 = 27_000_000;

/// From this seed on, the runs that wake people have a fallback per user, and erase a user.
const USER_FALLBACKS_FROM: u64 = 28_000_000;

/// From this seed on, one in ten has links of an older level.
const OLDER_LINKS_FROM: u64 = 29_000_000;

/// What a run does. The same plan gives the same run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub struct Plan {
    /// Also decides the delays of the run.
    pub(crate) seed: u64,
    pub(crate) profile: Profile,
    pub(crate) steps: Vec<Step>,
    /// When the faults stop.
    pub(crate) calm_at: Micros,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(crate) struct Step {
    /// The position in the whole plan of the seed.
    pub(crate) number: usize,
    pub(crate) at: Micros,
    pub(crate) operation: Operation,
}

impl Plan {
    /// Draws the plan of a seed.
    pub fn draw(seed: u64) -> Self {
        let random = &mut ChaCha12Rng::seed_from_u64(seed);
        let mut profile = Profile::draw(random);
        // Chosen by the seed itself, so that a test can name seeds of one kind.
        if seed % 20 == 10 {
            profile.focus_on_share();
        } else if seed % 20 == 7 || (seed >= MORE_PHONES_FROM && seed % 4 == 3) {
            profile.add_phones(random);
            profile.has_imports = seed >= IMPORTS_FROM && seed % 8 == 3;
        } else if seed % 40 == 2 || (seed >= MORE_PEOPLE_FROM && seed % 10 == 4) {
            profile.add_people();
            if seed >= REGISTRY_FROM && seed % 20 == 14 {
                profile.add_wakes(random);
                profile.has_user_fallbacks = seed >= USER_FALLBACKS_FROM;
            }
        } else if matches!(seed % 40, 12 | 28) {
            profile.wait_when_full();
        }
        if seed >= REGISTRY_FROM && matches!(seed % 20, 0 | 1 | 6 | 10) {
            (profile.changes_registry, profile.level) = (true, cluster_proto::Level::NEWEST);
        }
        if seed >= COPIES_FROM && seed % 8 == 1 {
            profile.add_copies();
            profile.terminals[0].has_packet_limit = seed % 16 == 9;
        }
        let has_races = seed >= REGISTRY_FROM && matches!(seed % 20, 5 | 9);
        if has_races {
            (profile.level, profile.limits.pushes_per_s) = (cluster_proto::Level::NEWEST, 20);
        }
        if seed >= SMALL_STEPS_FROM && seed.is_multiple_of(3) {
            profile.limits.step_rows = profile::one_of(random, &[1, 1, 8, 32]);
            profile.has_idle_app = profile.level < cluster_proto::Level::NEWEST;
        }
        let choice = if seed >= SMALL_STEPS_FROM { seed / 3 } else { seed };
        profile.resume_step = [None, Some(10 * MS), Some(100 * MS)][(choice % 3) as usize];
        let mut steps = draw::steps(random, &profile);
        if profile.has_people {
            people::replace_workload(random, &profile, &mut steps);
        }
        if seed % 40 == 33 {
            profile.level = cluster_proto::Level::NEWEST;
            for step in steps.iter_mut().filter(|step| step.at > SECOND && step.number.is_multiple_of(3)) {
                step.operation = Operation::BackEnd(BackEndOp::Join);
            }
        }
        profile.changes_settings = seed >= SETTINGS_FROM && matches!(seed % 20, 6 | 10);
        if profile.changes_settings {
            for step in steps.iter_mut().filter(|step| step.at > SECOND && step.number.is_multiple_of(7)) {
                step.operation = Operation::BackEnd(BackEndOp::Settings);
            }
        }
        profile.mixes_collapses = seed >= MIXED_COLLAPSES_FROM
            && profile.level == cluster_proto::Level::NEWEST
            && random.random_ratio(2, 3);
        let middle = steps.len() / 2;
        if let Some(step) = steps.get_mut(middle).filter(|_| profile.has_idle_app) {
            step.operation = Operation::BackEnd(BackEndOp::RaiseLevel);
        }
        if has_races {
            races::append(random, &profile, &mut steps);
        }
        if seed >= OLDER_LINKS_FROM && matches!(seed % 20, 16 | 18) {
            profile.add_older_links(random);
        }
        if !profile.node_levels.is_empty() {
            steps.retain(|step| !matches!(step.operation, Operation::BackEnd(BackEndOp::RaiseLevel)));
        }
        let calm_at = steps.last().map_or(0, |step| step.at) + 2 * SECOND;
        Self { seed, profile, steps, calm_at }
    }

    /// Reads a plan that [`Self::to_json`] has written. The text is never freed, because the plan's topics refer to it.
    pub fn from_json(text: String) -> serde_json::Result<Self> {
        serde_json::from_str(text.leak())
    }

    /// Returns the plan as JSON, with a line for each operation.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a plan has no maps").replace("{\"number\":", "\n{\"number\":")
            + "\n"
    }

    /// Returns the seed.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the numbers of the plan's operations.
    pub fn numbers(&self) -> Vec<usize> {
        self.steps.iter().map(|step| step.number).collect()
    }

    /// Returns this plan with only the operations that have these numbers.
    #[must_use]
    pub fn keep(&self, numbers: &[usize]) -> Self {
        let steps = self.steps.iter().filter(|step| numbers.contains(&step.number)).cloned().collect();
        Self { steps, profile: self.profile.clone(), ..*self }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.profile)?;
        for Step { number, at, operation } in &self.steps {
            writeln!(f, "{:>3}.{:06}  #{number} {operation:?}", at / SECOND, at % SECOND)?;
        }
        Ok(())
    }
}
