//! Generates the gRPC code and the descriptors from `../proto/`, with protox instead of an installed protoc.

use std::{error::Error, path::PathBuf};

const API: &str = "carillon.proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=../proto");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let mut compiler = protox::Compiler::new(["../proto"])?;
    compiler.include_source_info(true).include_imports(true).open_files([API])?;
    // Only this encoded form keeps custom options, from which the HTTP routes and the method policies are read.
    std::fs::write(out.join("carillon.bin"), compiler.encode_file_descriptor_set())?;
    // No message has a field of an imported type, so the imports need no generated code.
    let mut ours = compiler.file_descriptor_set();
    ours.file.retain(|file| file.name() == API);
    // The maps of a push must be encoded in a fixed order, because the digest of an idempotency key covers the encoded request.
    tonic_prost_build::configure()
        .btree_map(".carillon.v1.PushRequest.labels")
        .btree_map(".carillon.v1.Notification.data")
        .btree_map(".carillon.v1.PushRequest.texts")
        .btree_map(".carillon.v1.PushContent.texts")
        .btree_map(".carillon.v1.Variant.texts")
        // Boxed, so that pushes without them stay cheap to move.
        .boxed(".carillon.v1.PushRequest.notification")
        .boxed(".carillon.v1.PushRequest.wake")
        .boxed(".carillon.v1.PushRequest.fallback")
        .compile_fds(ours)?;
    Ok(())
}
