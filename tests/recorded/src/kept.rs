//! Reads and compares the files in `node/tests/released`, which record released behaviour as one fact per line.
//!
//! A recorded line must stay true in every later release. New facts are allowed, and `make released` records them.

use std::{collections::BTreeSet, env, fs, io, path::PathBuf};

pub type Facts = BTreeSet<String>;

/// Where a kept file lies.
pub fn path(file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../node/tests/released").join(file)
}

pub fn read(file: &str) -> String {
    match fs::read_to_string(path(file)) {
        Ok(text) => text,
        // Its first release writes it.
        Err(error) if is_recording() && error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => panic!("read node/tests/released/{file}: {error}"),
    }
}

/// Whether `make released` asks: then what is new is written down.
fn is_recording() -> bool {
    env::var_os("CARILLON_RECORD").is_some()
}

pub fn lines(file: &str) -> Facts {
    read(file).lines().map(str::to_owned).collect()
}

/// Every line of `file` is among the facts that hold `now`.
pub fn compare(file: &str, now: &Facts) {
    holds(file, &lines(file), now);
    record_lines(file, now);
}

/// Fails for promises that are not kept, and says what to do.
pub fn holds(file: &str, promised: &Facts, now: &Facts) {
    let broken: Vec<_> = promised.difference(now).map(String::as_str).collect();
    assert!(
        broken.is_empty(),
        "programs in use rely on this, and it does not hold any more:\n\n  {}\n\n\
         Keep the old beside the new: an alias, a second name, the value it had. node/tests/released/{file} is what was \
         promised: no line of it changes or goes, and `make released` adds new ones.",
        broken.join("\n  "),
    );
}

pub fn record_lines<'a>(file: &str, facts: impl IntoIterator<Item = &'a String>) {
    record(file, &facts.into_iter().map(|fact| fact.clone() + "\n").collect::<String>());
}

/// Writes what holds now, if it is to be recorded.
pub fn record(file: &str, now: &str) {
    if is_recording() {
        fs::write(path(file), now).expect("write");
    }
}
