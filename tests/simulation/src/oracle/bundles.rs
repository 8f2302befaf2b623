//! Replaces the bundles of back-ends with a command for each push, which is what the checks read.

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
