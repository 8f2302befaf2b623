//! Compares this version's interfaces and layouts with those that `make released` has recorded.

pub mod kept;
pub mod layout;
