//! Replaces `malloc` with mimalloc, for Rust and for RocksDB (`docs/internals/decisions/0009-allocator.md`).

use std::ffi::c_long;

use mimalloc::sys::{mi_option_purge_delay, mi_option_set_default};

/// mimalloc returns free memory to the system after four times this delay. One second is longer than the time between
/// two large log entries, so they do not fault their buffers in again.
const PURGE_DELAY_MS: c_long = 250;

/// Sets Carillon's defaults, which mimalloc's environment variables override. Call this before starting any thread.
pub fn configure() {
    // SAFETY: the function checks the option's number, and stores an integer that no other thread reads yet.
    unsafe { mi_option_set_default(mi_option_purge_delay, PURGE_DELAY_MS) };
}

#[cfg(test)]
mod tests {
    use mimalloc::{option_get, sys};

    use super::*;

    #[test]
    fn mimalloc_allocates_and_returns_free_memory_after_a_second() {
        let block = Box::new(0u8);
        // SAFETY: the function only looks the address up.
        assert!(unsafe { sys::mi_any_heap_contains((&raw const *block).cast()) });
        configure();
        assert_eq!(option_get(mi_option_purge_delay) * option_get(sys::mi_option_arena_purge_mult), 1000);
    }
}
