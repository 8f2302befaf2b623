//! Shrinks a failing plan to a short one that fails the same check.

use crate::{plan::Plan, world::run};

/// The most runs that shrinking takes.
const RUNS_MAX: usize = 400;

/// Returns a subset of the plan that still violates `check`.
pub fn shrink(plan: &Plan, check: &str) -> Plan {
    let fails =
        |numbers: &[usize]| run(&plan.keep(numbers), false).violation.is_some_and(|it| it.check == check);
    plan.keep(&minimise(plan.numbers(), fails))
}

/// Removes ever smaller chunks, from the end, for as long as the rest still fails.
fn minimise(mut items: Vec<usize>, mut fails: impl FnMut(&[usize]) -> bool) -> Vec<usize> {
    let mut runs = 0;
    let mut chunk = items.len().div_ceil(2);
    while chunk > 0 {
        let before = items.len();
        let mut end = items.len();
        while end > 0 && runs < RUNS_MAX {
            let start = end.saturating_sub(chunk);
            let rest = [&items[..start], &items[end..]].concat();
            runs += 1;
            if fails(&rest) {
                items = rest;
            }
            end = start;
        }
        chunk = if chunk == 1 && items.len() < before { 1 } else { chunk / 2 };
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_items_that_the_failure_needs_are_left() {
        let fails = |items: &[usize]| [3, 90, 177].iter().all(|needed| items.contains(needed));
        assert_eq!(minimise((0..200).collect(), fails), [3, 90, 177]);
    }

    #[test]
    fn an_item_that_is_needed_only_beside_another_goes_with_that_one() {
        let fails = |items: &[usize]| items.contains(&5) && (items.contains(&7) || !items.contains(&1));
        assert_eq!(minimise((0..8).collect(), fails), [5]);
    }
}
