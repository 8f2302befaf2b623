//! Tells the edges which terminal events each app has chosen to record. The leader itself selects among QoS 1 and 2
//! messages, because it receives all of them. The edges select all other events.

use cluster_proto::{AppId, Level, event::Choices, link::LeaderControl};
use fabric_core::subscriptions::filter;

use super::{context::Context, event::LinkId};

/// The apps' choices of events, as last sent to the edges.
#[derive(Debug, Default)]
pub(super) struct Chosen(Choices);

impl Chosen {
    /// Sends the choices on these links if they have changed. The check is cheap.
    pub(super) fn follow(&mut self, cx: &mut Context, links: impl Iterator<Item = (LinkId, Level)>) {
        if cx.tables.event_choices_changed() != self.0.changes {
            self.0 = cx.tables.event_choices();
            links.for_each(|(link, _)| cx.out.control(link, LeaderControl::Events(self.0.clone())));
        }
    }

    pub(super) fn has<'a>(&self, app: AppId, topic: impl FnOnce() -> &'a str) -> bool {
        self.0.of(app).is_some_and(|choice| filter::matches_any(topic(), &choice.filters))
    }
}

/// Sends the choices on a new link, before any terminal is bound over it.
pub(super) fn welcome(cx: &mut Context, link: LinkId) {
    if cx.tables.event_choices_changed() > 0 {
        cx.out.control(link, LeaderControl::Events(cx.tables.event_choices()));
    }
}
