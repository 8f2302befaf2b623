//! Checks a file of devices before anything is imported, and counts what it holds.

use std::collections::{BTreeMap, HashSet};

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

/// The lines of a file whose ids occur more than once. The last row counts, but any row's opt-out stays.
#[derive(Debug, Default)]
pub(super) struct Repeated {
    pub(super) superseded: HashSet<usize>,
    pub(super) opted_out: HashSet<usize>,
}

/// Small, because there is one for each row.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Seen {
    id_hash: [u8; 12],
    line: u32,
    service: u8,
    has_user: bool,
    is_opted_out: bool,
}

impl Found {
    pub(super) fn survey(
        &mut self,
        file: &str,
        rows: impl Iterator<Item = Result<Row, String>>,
    ) -> Result<Repeated, String> {
        let (mut seen, mut services) = (Vec::new(), Vec::new());
        for row in rows {
            let Row { line, content, faults } = row?;
            self.faults += faults.len() as u64;
            let room = FAULTS_SHOWN_MAX - self.first_faults.len();
            self.first_faults
                .extend(faults.iter().take(room).map(|fault| format!("{file}: line {line}{fault}")));
            let device = match content {
                Content::Device(device) => device,
                Content::LeftOut(what) => {
                    *self.left_out.entry(what).or_default() += 1;
                    continue;
                }
                Content::Unreadable => {
                    *self.left_out.entry("faulty rows").or_default() += 1;
                    continue;
                }
            };
            let service = device.address.as_ref().and_then(|address| address.kind.split('-').next());
            let at = services
                .iter()
                .position(|known: &Option<String>| known.as_deref() == service)
                .unwrap_or_else(|| {
                    services.push(service.map(str::to_owned));
                    services.len() - 1
                });
            let mut id_hash = [0; 12];
            id_hash.copy_from_slice(&Sha256::digest(&device.id)[..12]);
            seen.push(Seen {
                id_hash,
                line: line.try_into().map_err(|_| "the file has too many lines: split it")?,
                service: at as u8,
                has_user: device.alias.is_some_and(|alias| !alias.is_empty()),
                is_opted_out: device.opted_out,
            });
        }
        seen.sort_unstable();
        let mut repeated = Repeated::default();
        for rows in seen.chunk_by(|a, b| a.id_hash == b.id_hash) {
            let Some((last, earlier)) = rows.split_last() else { continue };
            repeated.superseded.extend(earlier.iter().map(|row| row.line as usize));
            let was_opted_out = earlier.iter().any(|row| row.is_opted_out);
            repeated.opted_out.extend(was_opted_out.then_some(last.line as usize));
            self.devices += 1;
            self.with_user += u64::from(last.has_user);
            self.opted_out += u64::from(last.is_opted_out || was_opted_out);
            if let Some(service) = &services[usize::from(last.service)] {
                *self.addresses.entry(service.clone()).or_default() += 1;
            }
        }
        if !repeated.superseded.is_empty() {
            *self.left_out.entry("rows whose id a later row has").or_default() +=
                repeated.superseded.len() as u64;
        }
        Ok(repeated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::input::devices::{Devices, Options};

    #[test]
    fn the_last_row_of_an_id_counts_and_keeps_an_earlier_opt_out() {
        let token = "ab".repeat(32);
        let text = format!("id,apns,unsubscribed\na,{token},true\nb,x,false\na,{token},false\nc,,false");
        let mut found = Found::default();
        let rows = Devices::open(text.as_bytes(), &Options::default()).unwrap().unwrap();
        let repeated = found.survey("f", rows).unwrap();
        assert_eq!((repeated.superseded, repeated.opted_out), ([2].into(), [4].into()));
        assert_eq!((found.devices, found.opted_out, found.faults, found.addresses["apns"]), (1, 1, 1, 1));
        assert_eq!(found.left_out.values().sum::<u64>(), 3);
    }
}
