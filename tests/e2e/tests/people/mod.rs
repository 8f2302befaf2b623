//! Pushes to people: users, languages, local time, categories and quiet hours.

mod archive;
mod enough;
mod erasure;
mod localized;
mod personal;
mod profiles;
mod quiet_hours;
mod sign_in;
mod users;
