//! System access that the chaos tests need and safe Rust does not offer. Only tests use this crate.
//!
//! - `preload`: replaces C library functions in a node, so that the harness controls its disk and clocks; [`LIBRARY`] is
//!   the file to name in `LD_PRELOAD`.
//! - [`control`]: the shared memory through which the harness controls that library.
//! - [`tun`]: TUN devices, whose packets a program forwards.

pub mod control;
#[cfg_attr(not(preload), expect(dead_code, reason = "called in the library alone, and checked in both"))]
mod preload;
pub mod tun;

/// `preload` as a shared library.
#[cfg(not(preload))]
pub static LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/libchaos.so"));
