//! Reports the fallbacks that wait for an operator or for their budget.

use std::collections::BTreeMap;

use cluster_proto::AppId;
use health::{Checks, Kind};

use crate::services::Services;

/// The apps share this many batches when their waiting items are counted.
const BATCHES_MAX: usize = 10_000;
/// Held pushes that a finding names.
const NAMED_MAX: usize = 5;

impl Services {
    pub(super) fn review_fallbacks(&self, checks: &mut Checks, apps: &BTreeMap<AppId, String>) {
        let now_ms = self.group().now_ms();
        let mut stopped = self.tables.fallback_gates();
        stopped.retain(|(_, gate)| gate.paused_at_ms.is_some() || gate.room(now_ms) == Some(0));
        for (app, gate) in &stopped {
            let Some(name) = apps.get(app) else { continue };
            let waiting = self.waiting_fallbacks(*app, BATCHES_MAX.div_ceil(stopped.len()));
            let (items, has_more) = waiting.map_or((0, false), |waiting| (waiting.items, waiting.has_more));
            let kept = format!("waiting items: {items}{}", if has_more { " or more" } else { "" });
            if gate.paused_at_ms.is_some() {
                checks.get(Kind::FallbackPaused, name, "").warning(format_args!("paused; {kept}"));
            } else if items > 0 || has_more {
                checks.get(Kind::FallbackBudget, name, "").warning(format_args!("used up; {kept}"));
            }
        }
        for (app, name) in self.tables.apps_with_held_fallbacks() {
            let held = self.tables.held_fallbacks(app, NAMED_MAX + 1);
            let mut pushes: Vec<_> = held.iter().take(NAMED_MAX).map(|held| held.push.to_string()).collect();
            pushes.extend((held.len() > NAMED_MAX).then(|| "and more".to_owned()));
            let why = format!(
                "held, because receipts may have been lost with the data: push {}",
                pushes.join(", ")
            );
            checks.get(Kind::FallbackHeld, name, "").warning(why);
        }
    }
}
