//! Checks the files of devices before anything is imported, and counts what they hold.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
};

use cluster_grpc::admin::Device;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::merger::{Merger, Place};
use crate::cli::input::devices::{Content, Row, UNREACHABLE};

const FAULTS_SHOWN_MAX: usize = 20;
/// What the report calls the devices in [`Row::in_doubt`].
const IN_DOUBT: &str = "devices that a faulty row may have opted out";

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

/// The rows of all files, by which repeated ids and addresses are found.
#[derive(Default)]
pub(super) struct Survey {
    found: Found,
    files: Vec<String>,
    services: Vec<Option<String>>,
    seen: Vec<Seen>,
    /// The hashes of [`Row::in_doubt`].
    in_doubt: HashSet<[u8; 12]>,
    pub(super) has_numeric_ids: bool,
}

/// Small, because there is one for each row.
struct Seen {
    id_hash: [u8; 12],
    place: Place,
    line: u32,
    address_hash: Option<[u8; 12]>,
    service: u8,
    has_user: bool,
    is_opted_out: bool,
    is_unreachable: bool,
    is_in_doubt: bool,
}

impl Survey {
    pub(super) fn add_file(
        &mut self,
        name: String,
        rows: impl Iterator<Item = Result<Row, String>>,
    ) -> Result<(), String> {
        let file =
            self.files.len().try_into().map_err(|_| "there are too many files: import some at a time")?;
        for (at, row) in rows.enumerate() {
            let Row { line, content, faults, in_doubt } = row?;
            self.in_doubt.extend(in_doubt.iter().map(|name| hash(name)));
            for fault in faults {
                self.found.add_fault(|| format!("{name}: line {line}{fault}"));
            }
            match content {
                Content::Device(device) => {
                    let numbers = u32::try_from(at).ok().zip(u32::try_from(line).ok());
                    let (at, line) = numbers.ok_or("the file has too many rows: split it")?;
                    self.add_device((file, at), line, &device);
                }
                Content::LeftOut(what) => *self.found.left_out.entry(what).or_default() += 1,
                Content::Unreadable => *self.found.left_out.entry("faulty rows").or_default() += 1,
            }
        }
        self.files.push(name);
        Ok(())
    }

    fn add_device(&mut self, place: Place, line: u32, device: &Device) {
        let service = device.address.as_ref().and_then(|address| address.kind.split('-').next());
        let at = self.services.iter().position(|known| known.as_deref() == service).unwrap_or_else(|| {
            self.services.push(service.map(str::to_owned));
            self.services.len() - 1
        });
        self.has_numeric_ids |= device.id.bytes().all(|byte| byte.is_ascii_digit());
        self.seen.push(Seen {
            id_hash: hash(&device.id),
            place,
            line,
            address_hash: device.address.as_ref().map(|address| hash(&address.token)),
            service: at as u8,
            has_user: device.alias.as_ref().is_some_and(|alias| !alias.is_empty()),
            is_opted_out: device.opted_out,
            is_unreachable: device.unreachable,
            is_in_doubt: false,
        });
    }

    /// Returns an error if two files give one id to different devices.
    pub(super) fn finish(self) -> Result<(Found, Merger), String> {
        let Self { mut found, files, services, mut seen, in_doubt, .. } = self;
        let name = |row: &Seen| format!("{}: line {}", files[usize::from(row.place.0)], row.line);
        seen.sort_unstable_by_key(|row| (row.id_hash, row.place));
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
                    name(last),
                    name(other)
                ));
            }
        }
        for row in &mut seen {
            row.is_in_doubt =
                row.address_hash.iter().chain([&row.id_hash]).any(|hash| in_doubt.contains(hash));
        }
        let with_repeated_id = keep_last(&mut seen, |row| Some(row.id_hash));
        let with_repeated_address = keep_last(&mut seen, |row| Some((row.service, row.address_hash?)));
        let unreachable = seen.extract_if(.., |row| row.is_unreachable).count();
        let in_doubt: HashSet<_> =
            seen.extract_if(.., |row| row.is_in_doubt && !row.is_opted_out).map(|row| row.place).collect();
        for row in seen {
            found.devices += 1;
            found.with_user += u64::from(row.has_user);
            found.opted_out += u64::from(row.is_opted_out);
            if let Some(service) = &services[usize::from(row.service)] {
                *found.addresses.entry(service.clone()).or_default() += 1;
            }
        }
        for (what, count) in [
            ("rows whose id a later row has", with_repeated_id.len()),
            ("rows whose address a later row has", with_repeated_address.len()),
            (UNREACHABLE, unreachable),
            (IN_DOUBT, in_doubt.len()),
        ] {
            if count > 0 {
                *found.left_out.entry(what).or_default() += count as u64;
            }
        }
        Ok((found, Merger::new(with_repeated_id, with_repeated_address, in_doubt)))
    }
}

/// Keeps the last of the rows with one key, which is opted out or in doubt if any of them is. Returns the places of the others.
fn keep_last<K: Ord>(rows: &mut Vec<Seen>, key: impl Fn(&Seen) -> Option<K>) -> HashSet<Place> {
    let mut removed = HashSet::new();
    rows.sort_unstable_by_key(|row| (key(row), Reverse(row.place)));
    rows.dedup_by(|earlier, last| {
        let is_repeated = key(earlier).is_some() && key(earlier) == key(last);
        if is_repeated {
            last.is_opted_out |= earlier.is_opted_out;
            last.is_in_doubt |= earlier.is_in_doubt;
            removed.insert(earlier.place);
        }
        is_repeated
    });
    removed
}

impl Found {
    fn add_fault(&mut self, text: impl FnOnce() -> String) {
        self.faults += 1;
        self.first_faults.extend((self.first_faults.len() < FAULTS_SHOWN_MAX).then(text));
    }
}

fn hash(text: &str) -> [u8; 12] {
    let digest = Sha256::digest(text);
    std::array::from_fn(|at| digest[at])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::input::devices::{Devices, Options};

    fn rows(text: &str) -> Devices<'_> {
        Devices::open(text.as_bytes(), &Options::default()).unwrap().unwrap()
    }

    fn survey(texts: &[&str]) -> Result<(Found, Merger), String> {
        let mut survey = Survey::default();
        for (at, text) in texts.iter().enumerate() {
            survey.add_file(format!("f{at}"), rows(text))?;
        }
        survey.finish()
    }

    /// Returns the id, the opt-outs and `unreachable` of each device that is sent.
    fn sent(text: &str) -> Vec<(String, bool, Vec<String>, bool)> {
        let (_, mut merger) = survey(&[text]).unwrap();
        let merged = rows(text).flatten().zip(0..).filter_map(|(row, at)| match row.content {
            Content::Device(device) => merger.merge((0, at), *device),
            _ => None,
        });
        merged.map(|it| (it.id, it.opted_out, it.opted_out_categories, it.unreachable)).collect()
    }

    #[test]
    fn the_last_row_of_an_id_counts_and_keeps_the_earlier_opt_outs() {
        let token = "ab".repeat(32);
        let text = format!(
            "id,apns,unsubscribed,opted_out_categories\na,{token},true,news\nb,x,false,\na,{token},false,\nc,,false,"
        );
        let (found, _) = survey(&[&text]).unwrap();
        assert_eq!((found.devices, found.opted_out, found.faults, found.addresses["apns"]), (1, 1, 1, 1));
        assert_eq!(found.left_out.values().sum::<u64>(), 3);

        assert_eq!(sent(&text), [("a".to_owned(), true, vec!["news".to_owned()], false)]);
    }

    #[test]
    fn the_last_row_of_an_address_counts_and_keeps_the_earlier_opt_outs() {
        let token = "ab".repeat(32);
        let text =
            format!("id,apns,opted_out,opted_out_categories\na,{token},t,news\nb,{token},f,\nc,{token},f,");
        let (found, _) = survey(&[&text]).unwrap();
        assert_eq!((found.devices, found.opted_out, found.left_out.values().sum::<u64>()), (1, 1, 2));
        let opted_out = |id: &str, unreachable| (id.to_owned(), true, vec!["news".to_owned()], unreachable);
        assert_eq!(sent(&text), [opted_out("a", true), opted_out("c", false)]);
    }

    #[test]
    fn a_device_without_permission_is_sent_but_counts_as_left_out() {
        let token = "ab".repeat(32);
        let text = format!(
            "id,identifier,device_type,invalid_identifier,notification_types\na,{token},0,f,1\na,{token},0,t,0"
        );
        let (found, _) = survey(&[&text]).unwrap();
        assert_eq!((found.devices, found.left_out[UNREACHABLE]), (0, 1));
        assert_eq!(sent(&text), [("a".to_owned(), false, vec![], true)]);
    }

    #[test]
    fn an_opt_out_follows_its_address_even_if_a_later_row_has_its_id() {
        let token = "ab".repeat(32);
        let text = format!(
            "id,identifier,device_type,notification_types\na,{token},0,-2\na,{token},0,0\nb,{token},0,1"
        );
        assert_eq!(
            sent(&text),
            [("a".to_owned(), true, vec![], true), ("b".to_owned(), true, vec![], false)]
        );
    }

    #[test]
    fn no_device_is_subscribed_that_a_faulty_row_may_have_opted_out() {
        let [token, other] = ["ab", "cd"].map(|byte| byte.repeat(32));
        let table = ["id,plan,apns,opted_out,opted_out_categories".to_owned(), format!("z,,{other},f,")];
        let json =
            |id: &str, token: &str| format!(r#"{{"id":"{id}","address":{{"kind":"apns","token":"{token}"}}"#);
        let objects = [json("y", &"ef".repeat(32)) + "}", json("z", &other) + "}"];
        let (row, object) = (format!("a,,{token},f,"), json("a", &token) + "}");
        for (start, subscribed, faulty) in [
            (&table, &row, format!("a,,{token},maybe,")),
            (&table, &row, "a,,,maybe,".to_owned()),
            (&table, &row, format!("b,,{},maybe,", token.to_uppercase())),
            (&table, &row, format!("b,,{token},f,weekly news")),
            (&table, &row, format!(",,{token},t,")),
            (&table, &row, format!("b,gold,silver,{token},t,")),
            (&table, &row, "a,gold".to_owned()),
            (&table, &row, format!("a,z,silver,{token},f,news")),
            (&objects, &object, json("b", &token) + r#","opted_out":"yes"}"#),
            (&objects, &object, json("a", "") + r#","opted_out":true}"#),
        ] {
            for rows in [[subscribed, &faulty], [&faulty, subscribed]] {
                let text = format!("{}\n{}\n{}", start.join("\n"), rows[0], rows[1]);
                let reachable = sent(&text).into_iter().filter(|it| !it.3 && it.0 != "y").map(|it| it.0);
                assert_eq!(reachable.collect::<Vec<_>>(), ["z"], "{text}");
                assert!(survey(&[&text]).unwrap().0.left_out.contains_key(IN_DOUBT), "{text}");
            }
        }
    }

    #[test]
    fn the_objects_of_one_line_are_rows_of_their_own() {
        let objects = [("a", "t"), ("b", "t"), ("c", "u")]
            .map(|(id, token)| serde_json::json!({ "id": id, "address": { "kind": "fcm", "token": token } }));
        let ids: Vec<_> = sent(&serde_json::json!(objects).to_string()).into_iter().map(|it| it.0).collect();
        assert_eq!(ids, ["b", "c"]);
    }

    #[test]
    fn two_files_cannot_give_one_id_to_different_devices() {
        let [one, other] = ["ab", "cd"].map(|byte| format!("id,apns\n1,{}", byte.repeat(32)));
        assert!(survey(&[&one, &other]).unwrap_err().starts_with("f1: line 2 has the id of f0: line 2"));
        assert_eq!(survey(&[&one, &one]).unwrap().0.devices, 1);
    }
}
