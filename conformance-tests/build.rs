//! Compiles OpenTelemetry's own definitions of OTLP, which lie unchanged in `proto/`, for the collector of the tests.

use std::{error::Error, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).open_file("opentelemetry/proto/collector/trace/v1/trace_service.proto")?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?).join("otlp.bin");
    Ok(std::fs::write(out, compiler.encode_file_descriptor_set())?)
}
