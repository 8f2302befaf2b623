//! Notifications, wakes, the inbox and fallbacks.

mod fallback;
mod inbox;
mod metadata;
mod sending;
mod surface;
