//! Notifications, wakes, the inbox and fallbacks.

mod fallback;
mod inbox;
mod metadata;
mod moving_in;
mod sending;
mod surface;
