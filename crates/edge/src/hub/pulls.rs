//! Collects the pulls of one turn of the hub, so that the leader can serve them together.

use cluster_proto::{
    Feature,
    link::{PAGES_MAX, PageRequest, SessionRequestBody},
};

use super::link::Link;

#[derive(Debug, Default)]
pub(super) struct Pulls(Vec<PageRequest>);

impl Pulls {
    /// Queues a pull. Without a live link it is dropped, and its session pulls again on the next link.
    pub(super) fn add(&mut self, link: &mut Link, pull: PageRequest) {
        if !link.supports(Feature::BatchedPulls) {
            let PageRequest { no, epoch, after, max } = pull;
            link.machine.request(SessionRequestBody::Pull { no, epoch, after, max });
        } else if link.machine.is_live() {
            self.0.push(pull);
        }
        if self.0.len() == PAGES_MAX {
            self.send(link);
        }
    }

    pub(super) fn send(&mut self, link: &mut Link) {
        if !self.0.is_empty() {
            link.machine.request(SessionRequestBody::Pulls(std::mem::take(&mut self.0)));
        }
    }
}
