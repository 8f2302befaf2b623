//! Replaces the bundles of back-ends with a command for each push, which is what the checks read, and counts
//! what the bundles of edges contain.

use cluster_proto::command::{BundleOptions, Command, CommandBody};
use tables::Applied;

use crate::coverage::{Branch, Coverage};

pub(super) fn unbundle_calls(
    commands: &[Command],
    results: &[Applied],
    coverage: &mut Coverage,
) -> (Vec<Command>, Vec<Applied>) {
    let (mut all, none) = (Vec::new(), BundleOptions::NONE);
    for (command, result) in commands.iter().zip(results) {
        let (bundle, options) = match &command.body {
            CommandBody::AcceptBundle(bundle) if command.origin.is_none() => (bundle, &none),
            CommandBody::AcceptBundleWith(bundle, options) => {
                coverage.reach(Branch::BundleWithOptions);
                (bundle, &**options)
            }
            _ => {
                all.push((command.clone(), result.clone()));
                continue;
            }
        };
        all.extend(bundle.unbundled_with(options).map(Command::own).zip(result.each().iter().cloned()));
    }
    all.into_iter().unzip()
}

pub(super) fn count_edge_bundle(body: &CommandBody, coverage: &mut Coverage) {
    match body {
        CommandBody::AcceptPart(part, bundle) => {
            let reached = [
                (Branch::BundleInParts, !part.is_last),
                (Branch::RetainedInBundle, bundle.pushes.iter().any(|(_, message)| message.fields().retain)),
                (Branch::Qos2InBundle, part.options.iter().flatten().any(|it| it.exchange.is_some())),
            ];
            reached
                .into_iter()
                .filter(|(_, is_reached)| *is_reached)
                .for_each(|(branch, _)| coverage.reach(branch));
        }
        CommandBody::PubRels(all) if all.len() > 1 => coverage.reach(Branch::PubRelsTogether),
        _ => {}
    }
}
