//! `carillon terminal register --from-file`: streams any number of terminals to the cluster in one call.
//!
//! The file is read twice: once to validate it, and once while sending, so memory use does not grow with its size.

use std::{
    collections::BTreeMap,
    fs::File,
    path::{Path, PathBuf},
};

use cluster_grpc::admin;
use cluster_proto::Feature;
use futures_util::stream;
use serde_json::json;
use tonic::Request;

use crate::cli::{
    Failure,
    client::{self, Client, level, rpc},
    input::{
        devices::{Role, looks_like},
        format::Format,
        terminal_list::List,
    },
    output::{
        Out,
        progress::{Progress, Unit},
        warn,
    },
};

/// The number of terminals in one message of the stream.
const MESSAGE_LEN: usize = 1_000;
/// The tags of this many terminals are checked for what they look like.
const SAMPLE_LEN: usize = 1_000;

/// How the terminals of a file are read and registered.
#[derive(Clone, Copy, Default)]
pub(super) struct FileOptions {
    pub format: Option<Format>,
    pub merge_tags: bool,
    pub profile_columns: bool,
}

impl FileOptions {
    fn open(self, path: &Path) -> Result<List<'static>, String> {
        Ok(open(path, self.format)?.with_profile_columns(self.profile_columns))
    }
}

#[expect(clippy::disallowed_methods, reason = "a local error, not a response of the API")]
pub(super) async fn register_all(
    file: &Path,
    options: FileOptions,
    client: &mut Client,
    out: &mut Out,
) -> Result<(), Failure> {
    let progress = Progress::start("registering");
    progress.step("checking the file");
    // Report an invalid line before anything is registered.
    let (total, has_profiles) = check(file, options)
        .map_err(|why| Failure::Refused(format!("{}: {why}\nNothing is registered.", file.display())))?;
    warn(&misplaced_columns(
        options.open(file).into_iter().flatten().flatten(),
        options.profile_columns && !has_profiles,
    ));
    let newer =
        [("--merge-tags", options.merge_tags), ("a language, time zone or quiet hours", has_profiles)];
    level::require(Feature::Profiles, &newer, client).await?;
    progress.step("sending");
    let start_count = &|| progress.counter(Some(total as u64), Unit::Items("terminals"));
    let sent = (file.to_path_buf(), client.app.clone());
    let answer = client.call(
        sent,
        rpc!(terminals.register_stream, |channel, request: Request<(PathBuf, String)>| async move {
            let (metadata, extensions, (file, app)) = request.into_parts();
            let terminals = options.open(&file).map_err(tonic::Status::aborted)?;
            let messages = Messages { terminals, app, merge_tags: options.merge_tags };
            let counter = start_count();
            let messages =
                stream::iter(messages.inspect(move |message| counter.add(message.terminals.len())));
            let request = Request::from_parts(metadata, extensions, messages);
            client::terminals(channel).register_stream(request).await
        }),
    );
    let admin::RegisterStreamResponse { registered, updated, stopped, warnings } = answer.await?;
    drop(progress);
    warn(&warnings);
    let stop = stopped.map(|admin::Stop { item, code, message, reason, .. }| {
        format!(
            "stopped at terminal {} of {total}: {}; the terminals before it are registered ({registered} new, \
             {updated} updated); fix the cause, and run the command again for the rest",
            item + 1,
            client::describe(&message, &code, &reason)
        )
    });
    match stop {
        Some(stop) => Err(Failure::Refused(stop)),
        None if registered + updated < total as u64 => Err(Failure::Refused(format!(
            "{} changed while it was being read: of {total} terminals, {registered} were registered and {updated} \
             updated",
            file.display()
        ))),
        None => out.result(&json!({ "registered": registered, "updated": updated }), || {
            format!("{registered} terminals are registered, and {updated} existing terminals are updated")
        }),
    }
}

pub(super) fn open(path: &Path, format: Option<Format>) -> Result<List<'static>, String> {
    List::new(File::open(path).map_err(|error| error.to_string())?, format)
}

/// Validates the file. Returns its number of terminals, and whether any of them has a profile.
fn check(path: &Path, options: FileOptions) -> Result<(usize, bool), String> {
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(
            "the input must be a regular file, because it is read twice: save it to a file first".to_owned()
        );
    }
    let (mut total, mut has_profiles) = (0, false);
    for terminal in options.open(path)? {
        let admin::NewTerminal { language, time_zone, quiet_hours, .. } = terminal?;
        has_profiles |= language.or(time_zone).or(quiet_hours).is_some();
        total += 1;
    }
    match total {
        0 => Err("the file contains no terminal".to_owned()),
        total => Ok((total, has_profiles)),
    }
}

/// Returns a warning for each tag that is probably meant as an address, a language or a time zone.
fn misplaced_columns(
    terminals: impl Iterator<Item = admin::NewTerminal>,
    lacks_profiles: bool,
) -> Vec<String> {
    let tags = terminals.take(SAMPLE_LEN).flat_map(|terminal| terminal.tags);
    let roles: BTreeMap<_, _> =
        tags.filter_map(|(key, value)| looks_like(&key, &value).map(|role| (key, role))).collect();
    let warning = |(key, role)| match role {
        Role::Language => format!(
            "{key:?} becomes a tag, not the language: call the column language, and pass --profile-columns"
        ),
        Role::TimeZone => format!(
            "{key:?} becomes a tag, not the time zone: call the column time_zone, and pass --profile-columns"
        ),
        _ => format!(
            "{key:?} looks like a push token or key, but becomes a tag, which every reader sees and which wakes nobody: use \
             `carillon import` for such a file"
        ),
    };
    let unused = lacks_profiles.then(|| {
        "--profile-columns has no effect: no language, time_zone or quiet_hours is given".to_owned()
    });
    roles.into_iter().map(warning).chain(unused).collect()
}

/// The messages of the stream. If the file has changed since it was validated, the stream ends before the first invalid
/// line, and the counts in the response reveal that.
struct Messages {
    terminals: List<'static>,
    app: String,
    merge_tags: bool,
}

impl Iterator for Messages {
    type Item = admin::RegisterRequest;

    fn next(&mut self) -> Option<Self::Item> {
        let merge_tags = self.merge_tags;
        let next = self.terminals.by_ref().map_while(Result::ok).take(MESSAGE_LEN);
        let terminals: Vec<_> = next.map(|terminal| admin::NewTerminal { merge_tags, ..terminal }).collect();
        (!terminals.is_empty()).then(|| admin::RegisterRequest { app: self.app.clone(), terminals })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_wrong_line_is_told_with_its_place_and_a_long_file_in_messages() {
        let mut file = tempfile::NamedTempFile::new().expect("temp");
        (0..2_500).for_each(|n| writeln!(file, "t{n}").expect("write"));
        assert_eq!(check(file.path(), FileOptions::default()).expect("valid"), (2_500, false));
        let terminals = open(file.path(), None).expect("open");
        let lens: Vec<_> = Messages { terminals, app: String::new(), merge_tags: false }
            .map(|message| message.terminals.len())
            .collect();
        assert_eq!(lens, [1_000, 1_000, 500]);
        writeln!(file, "\nt t").expect("write");
        assert!(check(file.path(), FileOptions::default()).expect_err("refused").starts_with("line 2502"));
    }
}
