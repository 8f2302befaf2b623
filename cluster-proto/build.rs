//! Embeds the API descriptors of the released versions from `released/`.

use std::{error::Error, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=released");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("released.rs"), released()?)?;
    Ok(())
}

/// The files `released/api-LEVEL.binpb` as one expression: pairs of a level and its bytes.
fn released() -> Result<String, Box<dyn Error>> {
    let mut pairs = Vec::new();
    for file in std::fs::read_dir("released")? {
        let path = file?.path();
        let name = path.file_stem().and_then(|name| name.to_str()).unwrap_or_default();
        let level: u32 =
            name.strip_prefix("api-").ok_or("a file in released/ is not named api-LEVEL.binpb")?.parse()?;
        pairs.push(format!("({level}, b\"{}\")", std::fs::read(&path)?.escape_ascii()));
    }
    pairs.sort();
    Ok(format!("&[{}]", pairs.join(", ")))
}
