//! Checks that a link of an older level carries only frames that the release of that level can decode.

use cluster_proto::{Level, codec::encode_value};
use edge::stepped::ToLeader;
use net::link::FromLeader;
use serde::Serialize;

use super::Oracle;
use crate::{event::ToEdge, trace::brief};

impl Oracle {
    pub(crate) fn check_level_up(&mut self, level: Level, frame: &ToLeader) {
        match frame {
            ToLeader::Control(frame) => self.check_variant(level, frame, [9, 13, 16]),
            ToLeader::Session(frame) => self.check_variant(level, &frame.body, [6, 7, 12]),
            ToLeader::Publish(frame) => self.check_variant(level, &frame.body, [4, 5, 12]),
            ToLeader::Receipts(_) | ToLeader::Fetch(_) | ToLeader::Transient(_) => {}
        }
    }

    pub(crate) fn check_level_down(&mut self, level: Level, frame: &ToEdge) {
        match frame {
            ToEdge::Deliver(frame) => self.check_variant(level, frame, [6, 8, 25]),
            ToEdge::Frame(FromLeader::Control(frame)) => self.check_variant(level, frame, [10, 22, 28]),
            ToEdge::Frame(FromLeader::Session(frame)) => self.check_variant(level, &frame.body, [5, 7, 9]),
            ToEdge::Frame(FromLeader::Published(frame)) => match &frame.result {
                Ok(outcome) => self.check_variant(level, outcome, [2, 2, 3]),
                Err(reason) => self.check_variant(level, reason, [4, 4, 6]),
            },
            ToEdge::Frame(_) => {}
        }
    }

    /// `released` has the number of variants that the enum had in 0.1.0, 0.2.0 and 0.3.0.
    fn check_variant(&mut self, level: Level, value: &(impl Serialize + std::fmt::Debug), released: [u8; 3]) {
        if let Some(count) = released.get((level.number() - Level::V0_1.number()) as usize)
            && encode_value(value).expect("frames can be encoded")[0] >= *count
        {
            self.fail("level", format!("a link of level {level} carries {}", brief(value)));
        }
    }
}
