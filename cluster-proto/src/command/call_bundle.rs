//! Gathers a back-end's pushes, with their options, into the command of a bundle.

use super::{AcceptBundle, AcceptOption, AcceptPush, BundleOptions, BundledPush, CommandBody};
use crate::{Feature, Level, bundle::OpenBundle};

/// A bundle that still takes the pushes of one sender.
#[derive(Debug)]
pub struct CallBundle {
    level: Level,
    pushes: OpenBundle<BundledPush>,
    options: BundleOptions,
}

impl CallBundle {
    /// Returns whether a bundle can hold a push with these options, in a cluster of this level.
    pub fn may_hold(level: Level, push: &AcceptPush, options: &[AcceptOption]) -> bool {
        let since = |option: &AcceptOption| match option {
            AcceptOption::Category(_) => Some(Level::V0_3),
            AcceptOption::Labels(_) | AcceptOption::Wake(_) | AcceptOption::Enough(_) => Some(Level::V0_4),
            AcceptOption::IgnoreOptOut | AcceptOption::Fallback(_) | AcceptOption::WaitForDevice => {
                Some(Level::V0_4)
            }
            _ => None,
        };
        level.has(Feature::Bundles)
            && push.may_bundle()
            && options.iter().all(|option| since(option).is_some_and(|since| level >= since))
    }

    /// Creates a bundle with room for up to `count` pushes like `sample`.
    pub fn with_room(level: Level, count: usize, sample: &AcceptPush) -> Self {
        Self { level, pushes: OpenBundle::with_room(count, &sample.message), options: BundleOptions::NONE }
    }

    /// Returns whether a push with these options can join. Below level 9, all pushes have one category.
    pub fn has_room(&self, options: &[AcceptOption]) -> bool {
        !self.is_full()
            && (self.level.has(Feature::BundleOptions)
                || self.options.lists.iter().all(|list| list == options))
    }

    /// Returns whether no further push can join.
    pub fn is_full(&self) -> bool {
        self.pushes.is_full()
    }

    /// Adds a push that a bundle [may hold](Self::may_hold), and for which this one [has room](Self::has_room).
    pub fn add(&mut self, push: AcceptPush, options: Vec<AcceptOption>) {
        push.add_to(&mut self.pushes);
        self.options.push(options);
    }

    /// Returns the command. `sender` is the name of the caller's token.
    pub fn close(self, sender: String) -> CommandBody {
        let bundle =
            AcceptBundle { pushes: self.pushes.close(), refused: 0, sender: Some(sender), category: None };
        match (self.options.lists.len(), self.options.of(0)) {
            (1, []) => CommandBody::AcceptBundle(bundle),
            (1, [AcceptOption::Category(name)]) => {
                CommandBody::AcceptBundle(AcceptBundle { category: Some(name.clone()), ..bundle })
            }
            _ => CommandBody::AcceptBundleWith(bundle, Box::new(self.options)),
        }
    }
}
