//! Replaces `malloc` with mimalloc, for Rust and for RocksDB (`docs/internals/decisions/0009-allocator.md`).

use std::ffi::{c_int, c_long};

use mimalloc as _;

/// `mi_option_purge_delay`: how long free memory is kept before it is returned to the system.
const PURGE_DELAY: c_int = 15;
/// The default of 10 ms is less than the time between two large log entries, so each would fault its buffers in again.
const PURGE_DELAY_MS: c_long = 100;

unsafe extern "C" {
    fn mi_option_set_default(option: c_int, value: c_long);
}

/// Sets Carillon's defaults, which mimalloc's environment variables override. Call this before starting any thread.
pub fn configure() {
    // SAFETY: the function checks the option's number, and stores an integer that no other thread reads yet.
    unsafe { mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS) };
}

#[cfg(test)]
mod tests {
    use super::*;

    unsafe extern "C" {
        safe fn mi_option_get(option: c_int) -> c_long;
        safe fn mi_is_in_heap_region(address: *const u8) -> bool;
    }

    /// Fails if another version of mimalloc numbers its options differently.
    #[test]
    fn mimalloc_allocates_and_takes_the_longer_delay() {
        assert!(mi_is_in_heap_region(&*Box::new(0)));
        assert_eq!(mi_option_get(PURGE_DELAY), 10);
        configure();
        assert_eq!(mi_option_get(PURGE_DELAY), PURGE_DELAY_MS);
    }
}
