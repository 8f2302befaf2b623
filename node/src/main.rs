//! The `carillon` binary: sets the allocator, the build's commit and the console's files, and runs the command line.

use std::process::ExitCode;

use api::console;
use carillon::cli;
use net::version;

fn main() -> ExitCode {
    carillon_allocator::configure();
    version::built_from(carillon_commit::commit!());
    console::install(console::Files {
        page: include_bytes!("../../console/dist/index.html"),
        script: include_bytes!("../../console/dist/console.js"),
        style: include_bytes!("../../console/dist/console.css"),
        icon: include_bytes!("../../console/dist/icon.svg"),
    });
    cli::main()
}
