//! Splits an edge's resume, and the later changes of its filters, into frames.

use std::collections::BTreeMap;

use cluster_proto::{
    PushId, TerminalSet,
    link::{BindingReport, EdgeControl, FilterDelta, HeldForShare},
};

/// The most bindings, filters or held pushes of shares in one frame. Even with the longest ids and filters, a frame
/// stays far below the size limit.
const FRAME_ITEMS_MAX: usize = 1_000;
/// The size of terminal sets, in bytes, at which a frame is full.
const RESUME_SETS_LEN_MAX: usize = 1024 * 1024;

/// Returns all frames of a resume, in order.
pub(super) fn resume(
    bindings: Vec<BindingReport>,
    all_filters: FilterDelta,
    in_flight: BTreeMap<PushId, TerminalSet>,
    shared: &[HeldForShare],
    last_publish: Option<u64>,
) -> Vec<EdgeControl> {
    let unnumbered = shared.iter().filter(|(_, assignment)| assignment.is_none()).map(|(held, _)| *held);
    let numbered = shared.iter().filter_map(|&(held, assignment)| Some((held, assignment?)));
    chunks(bindings)
        .map(EdgeControl::Bindings)
        .chain(filters(all_filters).map(EdgeControl::Filters))
        .chain(chunks_of_sets(in_flight).into_iter().map(EdgeControl::InFlight))
        .chain(chunks(unnumbered).map(EdgeControl::SharedInFlight))
        .chain(chunks(numbered).map(EdgeControl::AssignedInFlight))
        .chain(last_publish.map(EdgeControl::LastPublish))
        .chain([EdgeControl::ResumeDone])
        .collect()
}

/// Splits a change of filters into parts that each fit a frame, removals first.
pub(super) fn filters(FilterDelta { added, removed }: FilterDelta) -> impl Iterator<Item = FilterDelta> {
    let removed = chunks(removed).map(|removed| FilterDelta { added: Vec::new(), removed });
    removed.chain(chunks(added).map(|added| FilterDelta { added, removed: Vec::new() }))
}

fn chunks<T>(items: impl IntoIterator<Item = T>) -> impl Iterator<Item = Vec<T>> {
    let mut items = items.into_iter();
    std::iter::from_fn(move || {
        let chunk: Vec<T> = items.by_ref().take(FRAME_ITEMS_MAX).collect();
        (!chunk.is_empty()).then_some(chunk)
    })
}

/// Groups the sets into frames of about `RESUME_SETS_LEN_MAX` bytes. A set is never split.
pub fn chunks_of_sets(sets: BTreeMap<PushId, TerminalSet>) -> Vec<Vec<(PushId, TerminalSet)>> {
    let mut frames = vec![Vec::new()];
    let mut len = 0;
    for (push, set) in sets {
        if len >= RESUME_SETS_LEN_MAX {
            frames.push(Vec::new());
            len = 0;
        }
        len += 16 + set.serialized_size();
        frames.last_mut().expect("never empty").push((push, set));
    }
    frames.retain(|frame| !frame.is_empty());
    frames
}
