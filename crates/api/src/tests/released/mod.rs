//! Checks that everything released of the API still holds. See [`kept`].

#[path = "../../../../../node/tests/released/kept.rs"]
mod kept;
mod methods;
mod reasons;
mod requests;
