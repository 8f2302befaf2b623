//! The programs of earlier releases, for tests that run two releases side by side.
//!
//! The repository holds no executable. `CARILLON_RELEASED` names a directory with `COMMIT/carillon` or
//! `COMMIT/carillon.xz` for each release; `scripts/released-programs.sh` builds one from git history.

use std::{
    env, fs,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

/// Where each release keeps its test data, in a folder named after its commit.
pub const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released");

/// Returns the programs of all releases, oldest first. Without `CARILLON_RELEASED`, prints a notice and returns none.
/// With it, a missing release is an error.
pub fn all() -> Result<Vec<PathBuf>> {
    let Some(programs) = env::var_os("CARILLON_RELEASED").filter(|path| !path.is_empty()) else {
        // Write to stderr directly, because libtest captures what a passing test prints with `eprintln!`.
        let notice = "skipped: tests that need a released program (CARILLON_RELEASED is not set; see docs/internals/testing.md)";
        writeln!(io::stderr(), "{notice}")?;
        return Ok(Vec::new());
    };
    let mut all = Vec::new();
    for folder in fs::read_dir(FOLDER)? {
        let release = folder?.file_name().to_string_lossy().into_owned();
        let program = find(&Path::new(&programs).join(&release), &release)?;
        all.push((version(&program)?, program));
    }
    all.sort();
    Ok(all.into_iter().map(|(_, program)| program).collect())
}

/// The program of 0.1.0, if [`all`] has any.
pub fn first() -> Result<Option<PathBuf>> {
    Ok(all()?.into_iter().next())
}

/// The program of 0.2.0, if [`all`] has any.
pub fn second() -> Result<Option<PathBuf>> {
    Ok(all()?.into_iter().nth(1))
}

/// Returns a release's program. A compressed one is unpacked once, into the target directory.
fn find(folder: &Path, release: &str) -> Result<PathBuf> {
    let plain = folder.join("carillon");
    let packed = folder.join("carillon.xz");
    if plain.is_file() {
        return Ok(plain);
    }
    ensure!(
        packed.is_file(),
        "CARILLON_RELEASED lacks release {release}: neither {} nor {} exists; scripts/released-programs.sh builds it",
        plain.display(),
        packed.display()
    );
    let dir = target_directory()?.join("released");
    let program = dir.join(format!("carillon-{release}"));
    if !program.exists() {
        fs::create_dir_all(&dir)?;
        unpack(&packed, &program).with_context(|| format!("unpack {}", packed.display()))?;
    }
    Ok(program)
}

/// Unpacks under a temporary name first, so that concurrent tests never run a partial program.
fn unpack(packed: &Path, program: &Path) -> Result<()> {
    let partial = program.with_extension(format!("{}-{:?}", std::process::id(), std::thread::current().id()));
    let status = Command::new("xz")
        .args(["--decompress", "--stdout"])
        .arg(packed)
        .stdout(Stdio::from(fs::File::create(&partial)?))
        .status()
        .context("xz does not run: scripts/setup.sh installs it")?;
    ensure!(status.success(), "xz ended with {status}");
    fs::set_permissions(&partial, fs::Permissions::from_mode(0o755))?;
    fs::rename(partial, program)?;
    Ok(())
}

/// Parses the output of `carillon --version`, such as `carillon 0.1.0`, into numbers.
fn version(program: &Path) -> Result<Vec<u32>> {
    let output = Command::new(program).arg("--version").output();
    let why = match output {
        Ok(output) if output.status.success() => {
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            let numbers: Result<_, std::num::ParseIntError> =
                said.split_whitespace().nth(1).unwrap_or_default().split('.').map(str::parse).collect();
            return numbers.with_context(|| format!("{} says {said:?}", program.display()));
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    bail!(
        "{} does not run on this machine ({why}): scripts/released-programs.sh builds the released programs here",
        program.display()
    )
}

/// Returns the Cargo target directory that contains this program.
fn target_directory() -> Result<PathBuf> {
    let profile = profile_directory()?;
    Ok(profile.parent().context("this program is not inside a Cargo target directory")?.to_owned())
}

/// Returns `TARGET/PROFILE`. Programs are in that directory, and Cargo puts tests several levels below it.
pub(crate) fn profile_directory() -> Result<PathBuf> {
    let own = env::current_exe()?;
    let of_cargo = own.ancestors().find(|dir| dir.join(".cargo-lock").exists());
    Ok(of_cargo.or(own.parent()).context("this program is in no directory")?.to_owned())
}
