//! Checks the files of devices before anything is imported, and counts what they hold.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use cluster_grpc::admin::Device;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::cli::input::devices::{Content, Row};

const FAULTS_SHOWN_MAX: usize = 20;

/// What the rows of the files hold.
#[derive(Debug, Default, Serialize)]
pub(super) struct Found {
    pub(super) devices: u64,
    /// By service.
    pub(super) addresses: BTreeMap<String, u64>,
    pub(super) with_user: u64,
    pub(super) opted_out: u64,
    /// Rows that are not imported, by what they are.
    pub(super) left_out: BTreeMap<&'static str, u64>,
    /// Cells and rows that cannot be read.
    pub(super) faults: u64,
    pub(super) first_faults: Vec<String>,
}

/// The rows of all files, by which repeated ids are found.
#[derive(Default)]
pub(super) struct Survey {
    found: Found,
    files: Vec<String>,
    services: Vec<Option<String>>,
    seen: Vec<Seen>,
    pub(super) has_numeric_ids: bool,
}

/// A file's position among the arguments, and a line.
pub(super) type Place = (u8, u32);

/// Small, because there is one for each row.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Seen {
    id_hash: [u8; 12],
    place: Place,
    address_hash: Option<[u8; 4]>,
    service: u8,
    has_user: bool,
    is_opted_out: bool,
}

impl Survey {
    pub(super) fn add_file(
        &mut self,
        name: String,
        rows: impl Iterator<Item = Result<Row, String>>,
    ) -> Result<(), String> {
        let file =
            self.files.len().try_into().map_err(|_| "there are too many files: import some at a time")?;
        for row in rows {
            let Row { line, content, faults } = row?;
            for fault in faults {
                self.found.add_fault(|| format!("{name}: line {line}{fault}"));
            }
            match content {
                Content::Device(device) => {
                    let line = line.try_into().map_err(|_| "the file has too many lines: split it")?;
                    self.add_device((file, line), &device);
                }
                Content::LeftOut(what) => *self.found.left_out.entry(what).or_default() += 1,
                Content::Unreadable => *self.found.left_out.entry("faulty rows").or_default() += 1,
            }
        }
        self.files.push(name);
        Ok(())
    }

    fn add_device(&mut self, place: Place, device: &Device) {
        let service = device.address.as_ref().and_then(|address| address.kind.split('-').next());
        let at = self.services.iter().position(|known| known.as_deref() == service).unwrap_or_else(|| {
            self.services.push(service.map(str::to_owned));
            self.services.len() - 1
        });
        self.has_numeric_ids |= device.id.bytes().all(|byte| byte.is_ascii_digit());
        self.seen.push(Seen {
            id_hash: hash(&device.id),
            place,
            address_hash: device.address.as_ref().map(|address| hash(&address.token)),
            service: at as u8,
            has_user: device.alias.as_ref().is_some_and(|alias| !alias.is_empty()),
            is_opted_out: device.opted_out,
        });
    }

    /// Also returns the rows whose id a later row has, or an error if two files give one id to different devices.
    pub(super) fn finish(self) -> Result<(Found, HashSet<Place>), String> {
        let Self { mut found, files, services, mut seen, .. } = self;
        let name = |(file, line): Place| format!("{}: line {line}", files[usize::from(file)]);
        let mut superseded = HashSet::new();
        seen.sort_unstable();
        for rows in seen.chunk_by(|a, b| a.id_hash == b.id_hash) {
            let Some((last, earlier)) = rows.split_last() else { continue };
            let is_other_device = |row: &&Seen| {
                row.place.0 != last.place.0
                    && row.address_hash.zip(last.address_hash).is_some_and(|(a, b)| a != b)
            };
            if let Some(other) = earlier.iter().find(is_other_device) {
                return Err(format!(
                    "{} has the id of {}, but another address. If each file numbers its own rows, pass --ignore-columns \
                     id. If one file is newer, import them one after the other.",
                    name(last.place),
                    name(other.place)
                ));
            }
            superseded.extend(earlier.iter().map(|row| row.place));
            found.devices += 1;
            found.with_user += u64::from(last.has_user);
            found.opted_out += u64::from(rows.iter().any(|row| row.is_opted_out));
            if let Some(service) = &services[usize::from(last.service)] {
                *found.addresses.entry(service.clone()).or_default() += 1;
            }
        }
        if !superseded.is_empty() {
            found.left_out.insert("rows whose id a later row has", superseded.len() as u64);
        }
        Ok((found, superseded))
    }
}

impl Found {
    fn add_fault(&mut self, text: impl FnOnce() -> String) {
        self.faults += 1;
        self.first_faults.extend((self.first_faults.len() < FAULTS_SHOWN_MAX).then(text));
    }
}

fn hash<const LEN: usize>(text: &str) -> [u8; LEN] {
    let digest = Sha256::digest(text);
    std::array::from_fn(|at| digest[at])
}

/// Lets the last row of an id count, with the opt-outs of all its rows.
#[derive(Debug, Default)]
pub(super) struct Merger {
    superseded: HashSet<Place>,
    /// The general opt-out and the categories of the superseded rows so far, by id.
    opt_outs: HashMap<String, (bool, BTreeSet<String>)>,
}

impl Merger {
    pub(super) fn new(superseded: HashSet<Place>) -> Self {
        Self { superseded, opt_outs: HashMap::new() }
    }

    /// Takes the rows in order, and returns those to import.
    pub(super) fn merge(&mut self, place: Place, mut device: Device) -> Option<Device> {
        if let Some((is_opted_out, mut categories)) = self.opt_outs.remove(&device.id) {
            categories.extend(device.opted_out_categories);
            device.opted_out |= is_opted_out;
            device.opted_out_categories = categories.into_iter().collect();
        }
        if !self.superseded.contains(&place) {
            return Some(device);
        }
        if device.opted_out || !device.opted_out_categories.is_empty() {
            self.opt_outs
                .insert(device.id, (device.opted_out, device.opted_out_categories.into_iter().collect()));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::input::devices::{Devices, Options};

    fn rows(text: &str) -> Devices<'_> {
        Devices::open(text.as_bytes(), &Options::default()).unwrap().unwrap()
    }

    fn survey(texts: &[&str]) -> Result<(Found, HashSet<Place>), String> {
        let mut survey = Survey::default();
        for (at, text) in texts.iter().enumerate() {
            survey.add_file(format!("f{at}"), rows(text))?;
        }
        survey.finish()
    }

    #[test]
    fn the_last_row_of_an_id_counts_and_keeps_the_earlier_opt_outs() {
        let token = "ab".repeat(32);
        let text = format!(
            "id,apns,unsubscribed,opted_out_categories\na,{token},true,news\nb,x,false,\na,{token},false,\nc,,false,"
        );
        let (found, superseded) = survey(&[&text]).unwrap();
        assert_eq!((found.devices, found.opted_out, found.faults, found.addresses["apns"]), (1, 1, 1, 1));
        assert_eq!(found.left_out.values().sum::<u64>(), 3);

        let mut merger = Merger::new(superseded);
        let merged = rows(&text).flatten().filter_map(|row| match row.content {
            Content::Device(device) => merger.merge((0, row.line as u32), *device),
            _ => None,
        });
        let opt_outs: Vec<_> = merged.map(|it| (it.opted_out, it.opted_out_categories)).collect();
        assert_eq!(opt_outs, [(true, vec!["news".to_owned()])]);
    }

    #[test]
    fn two_files_cannot_give_one_id_to_different_devices() {
        let [one, other] = ["ab", "cd"].map(|byte| format!("id,apns\n1,{}", byte.repeat(32)));
        assert!(survey(&[&one, &other]).unwrap_err().starts_with("f1: line 2 has the id of f0: line 2"));
        assert_eq!(survey(&[&one, &one]).unwrap().0.devices, 1);
    }
}
