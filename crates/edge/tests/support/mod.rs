//! A leader for tests of the edge.

pub(crate) mod leader;
