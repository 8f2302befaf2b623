//! A group of similar clients: their identities, their subscriptions, and what they have received.

use std::{fs::File, path::Path};

use anyhow::{Context as _, ensure};
use carillon_text::Lines;

use super::{encode, streams::Streams};
use crate::step::{self, Assignment, GroupName, Version};

pub(super) struct Group {
    pub(super) name: GroupName,
    /// The index of the group's first client in the worker. The others follow consecutively.
    pub(super) first: usize,
    pub(super) len: usize,
    /// This and the next two fields come from the latest `Connect` step.
    pub(super) clean: bool,
    pub(super) subscribe: bool,
    pub(super) as_library: bool,
    pub(super) streams: Streams,
    first_number: u32,
    id: String,
    filter: Option<step::Filter>,
    /// One for each client, or empty for anonymous clients.
    logins: Vec<Login>,
}

#[derive(Debug, PartialEq, Eq)]
struct Login {
    id: String,
    user: String,
    password: String,
}

impl Group {
    /// Builds all groups of a worker, with consecutive client indexes across them.
    pub(super) fn all(assignment: &Assignment) -> anyhow::Result<Vec<Self>> {
        let mut groups = Vec::new();
        let mut first = 0;
        for group in &assignment.groups {
            let logins = match &assignment.target.credentials {
                Some(path) => logins(path, group)
                    .with_context(|| format!("read the credentials in {}", path.display()))?,
                None => Vec::new(),
            };
            groups.push(Self {
                name: group.name,
                first,
                len: group.numbers.len(),
                clean: true,
                subscribe: false,
                as_library: false,
                streams: Streams::new(group.hears, &group.numbers, assignment.publishers),
                first_number: group.numbers.start,
                id: group.id.clone(),
                filter: group.filter.clone(),
                logins,
            });
            first += group.numbers.len();
        }
        Ok(groups)
    }

    pub(super) fn write_connect(&self, out: &mut Vec<u8>, version: Version, keep_alive_s: u16, place: usize) {
        let login = self.logins.get(place);
        let id = login.map_or_else(|| numbered(&self.id, self.number(place)), |login| login.id.clone());
        let login = login.map(|login| (login.user.as_str(), login.password.as_str()));
        let Self { clean, as_library, .. } = *self;
        encode::connect(out, &encode::Connect { version, clean, keep_alive_s, id: &id, login, as_library });
    }

    /// Appends a SUBSCRIBE if the client should subscribe, and returns whether it did.
    pub(super) fn write_subscribe(&self, out: &mut Vec<u8>, version: Version, place: usize) -> bool {
        let filter = self.filter.as_ref().filter(|_| self.subscribe);
        if let Some(filter) = filter {
            encode::subscribe(out, version, &numbered(&filter.filter, self.number(place)), filter.qos);
        }
        filter.is_some()
    }

    /// Returns the number, across all workers, of the client at index `place` in this group.
    pub(super) fn number(&self, place: usize) -> u32 {
        self.first_number + place as u32
    }
}

pub(super) fn numbered(template: &str, number: u32) -> String {
    template.replace("{n}", &number.to_string())
}

/// Keeps only the lines of this worker's clients, because the file may have a million.
fn logins(path: &Path, group: &step::Group) -> anyhow::Result<Vec<Login>> {
    let first = group.first_credential as usize + group.numbers.start as usize;
    let lines =
        Lines::new(File::open(path)?, step::CREDENTIAL_LEN_MAX)?.skip(first).take(group.numbers.len());
    let mut logins = Vec::new();
    for (line, at) in lines.zip(first + 1..) {
        let login = login(&line?);
        logins.push(
            login.with_context(|| format!("line {at} must have the form `client id,user name,password`"))?,
        );
    }
    let needed = first + group.numbers.len();
    ensure!(logins.len() == group.numbers.len(), "at least {needed} lines are needed, one for each client");
    Ok(logins)
}

fn login(line: &str) -> Option<Login> {
    let mut fields = line.splitn(3, ',').map(str::to_owned);
    Some(Login { id: fields.next()?, user: fields.next()?, password: fields.next()? })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::step::Hears;

    #[test]
    fn a_worker_reads_the_lines_of_its_own_clients() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("credentials");
        fs::write(&path, "a,u,1\nb,u,2\nc,u,3,4\n").expect("write");
        let group = |numbers| step::Group {
            name: GroupName::Subscribers,
            numbers,
            id: "{n}".into(),
            first_credential: 1,
            filter: None,
            hears: Hears::Nothing,
            topic: None,
        };
        let expected = Login { id: "c".into(), user: "u".into(), password: "3,4".into() };
        assert_eq!(logins(&path, &group(1..2)).expect("it is there"), [expected]);
        fs::write(&path, "\u{feff}a,u,1\r\n").expect("write");
        assert_eq!(
            logins(&path, &step::Group { first_credential: 0, ..group(0..1) }).expect("read")[0].id,
            "a"
        );
        let error = logins(&path, &group(1..3)).expect_err("one is missing");
        assert!(error.to_string().contains("at least 4"), "{error}");
    }

    #[test]
    fn a_number_stands_wherever_it_is_wanted() {
        assert_eq!(numbered("a/{n}/b/{n}", 12), "a/12/b/12");
    }
}
