//! The `carillon` binary: sets the allocator and the build's commit, and runs the command line.

use std::process::ExitCode;

use carillon::cli;
use net::version;

fn main() -> ExitCode {
    carillon_allocator::configure();
    version::built_from(carillon_commit::commit!());
    cli::main()
}
