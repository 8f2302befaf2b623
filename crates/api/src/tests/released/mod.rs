//! Checks that everything released of the API still holds. See [`kept`].

mod methods;
mod reasons;
mod requests;
