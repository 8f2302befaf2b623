//! Files of users, as mosquitto and EMQX have them. No error repeats a line: it may hold a password.

use std::{collections::HashMap, io::Read};

use carillon_text::{Lines, Record, Records};
use clap::Args;
use cluster_proto::{admin::User, login::USER_NAME_LEN_MAX};
use csv_core::{Reader, ReaderBuilder};
use login::hash::{self, Hash};
use serde_json::{Map, Value};

use crate::cli::{
    csv::cells,
    format::{Format, next_record},
};

/// An array of some hundred thousand users may stand in one line.
const LINE_LEN_MAX: usize = 256 * 1024 * 1024;
const NAME: &str = "user_id";
const METHODS: [&str; 10] = [
    "plain",
    "md5",
    "sha",
    "sha1",
    "sha256",
    "sha512",
    "pbkdf2-sha1",
    "pbkdf2-sha256",
    "pbkdf2-sha384",
    "pbkdf2-sha512",
];

/// What EMQX keeps in its config, and not with its users.
#[derive(Debug, Default, Args)]
pub(in crate::cli) struct HashArgs {
    /// How hashes in hex were made; plain: they are the passwords, and are hashed here
    #[arg(long, value_name = "METHOD", value_parser = METHODS)]
    hash: Option<String>,
    /// With md5 and sha: where the salt stood beside the password
    #[arg(long, value_name = "PLACE", value_parser = ["prefix", "suffix", "disable"], requires = "hash")]
    salt: Option<String>,
    /// With pbkdf2: its iterations
    #[arg(long, value_name = "N", requires = "hash")]
    rounds: Option<u32>,
}

/// The header of a table.
struct Header {
    reader: Reader,
    names: Vec<String>,
}

pub(in crate::cli) fn read(
    source: impl Read + Send,
    format: Option<Format>,
    how: &HashArgs,
) -> Result<Vec<User>, String> {
    let lines = Lines::new(source, LINE_LEN_MAX).map_err(|error| error.to_string())?;
    let (mut header, mut users, mut lines_of) = (None, Vec::new(), HashMap::new());
    let mut records = Records::new(lines);
    while let Some(record) = next_record(&mut records, format) {
        let (line, record) = record.map_err(|error| error.to_string())?;
        let user = fields(record, format, &mut header)
            .and_then(|fields| fields.map(|fields| user(&fields, how)).transpose());
        let Some(user) = user.map_err(|why| format!("line {line}: {why}"))? else { continue };
        if let Some(first) = lines_of.insert(user.name.clone(), line) {
            return Err(format!("line {line}: the user {:?} is in line {first} too: remove one", user.name));
        }
        users.push(user);
    }
    if users.is_empty() { Err("it has no users".to_owned()) } else { Ok(users) }
}

/// By the names that EMQX gives them; `None`: the line has no user.
fn fields(
    record: Record,
    format: Option<Format>,
    header: &mut Option<Header>,
) -> Result<Option<Map<String, Value>>, String> {
    let line = match record {
        Record::Object(json) => {
            return serde_json::from_str(&json)
                .map(Some)
                .map_err(|_| "it is no valid JSON; for USER:HASH lines, pass --format lines".to_owned());
        }
        Record::Line(_) if format == Some(Format::Json) => {
            return Err("with --format json, each user is an object with user_id".to_owned());
        }
        Record::Line(line) => line,
    };
    if format != Some(Format::Lines)
        && let Some(new) = Header::of(&line)
    {
        *header = Some(new);
        return Ok(None);
    }
    let pairs: Vec<(String, String)> = match header {
        Some(Header { reader, names }) => match cells(reader, &line).ok_or("a quote is not closed")? {
            cells if cells.iter().all(String::is_empty) => return Ok(None),
            cells if cells.len() == names.len() => names.iter().cloned().zip(cells).collect(),
            cells => return Err(format!("it has {} columns, and the header {}", cells.len(), names.len())),
        },
        None if line.trim_start().starts_with('#') => return Ok(None),
        None if format == Some(Format::Csv) => {
            return Err(
                "with --format csv, the first line is a header with user_id and password_hash".to_owned()
            );
        }
        None => {
            let (name, hash) = line.split_once(':').ok_or(
                "it is not USER:HASH, nor a header with user_id: remove what stands before the users",
            )?;
            vec![
                (NAME.to_owned(), name.trim().to_owned()),
                ("password_hash".to_owned(), hash.trim().to_owned()),
            ]
        }
    };
    Ok(Some(pairs.into_iter().map(|(name, value)| (name, value.into())).collect()))
}

impl Header {
    fn of(line: &str) -> Option<Self> {
        let line =
            Some(line.to_lowercase()).filter(|line| line.contains(NAME) && line.contains("password"))?;
        b",;\t|".iter().find_map(|separator| {
            let mut reader = ReaderBuilder::new().delimiter(*separator).build();
            let names = cells(&mut reader, &line)?;
            names.iter().any(|name| name == NAME).then_some(Self { reader, names })
        })
    }
}

fn user(fields: &Map<String, Value>, how: &HashArgs) -> Result<User, String> {
    let text = |name| match fields.get(name) {
        None | Some(Value::Null) => Ok(""),
        Some(value) => value.as_str().ok_or_else(|| format!("{name} is no text")),
    };
    let name = text(NAME)?;
    if !(1..=USER_NAME_LEN_MAX).contains(&name.len()) {
        return Err(format!("it needs a user ({NAME}) of 1 to {USER_NAME_LEN_MAX} bytes"));
    }
    let hash = match (text("password_hash")?, text("password")?) {
        ("", "") => {
            return Err(
                "it has no password_hash or password; EMQX's list of users leaves them out".to_owned()
            );
        }
        ("", password) => hash::of_password(password.as_bytes()),
        (hash, _) => how.whole(hash, text("salt")?)?,
    };
    hash.parse::<Hash>()?;
    let is_superuser =
        match fields.get("is_superuser").map(|value| value.to_string().to_lowercase()).as_deref() {
            None | Some("null" | "false" | "0" | r#""""# | r#""false""# | r#""0""#) => false,
            Some("true" | "1" | r#""true""# | r#""1""#) => true,
            Some(_) => return Err("is_superuser is neither true nor false".to_owned()),
        };
    Ok(User { name: name.to_owned(), hash, is_superuser, rules: Vec::new() })
}

impl HashArgs {
    /// As a text that names its method.
    fn whole(&self, hash: &str, salt: &str) -> Result<String, String> {
        let method = self.hash.as_deref().map(|method| if method == "sha" { "sha1" } else { method });
        let salt = if self.salt.as_deref() == Some("disable") { "" } else { salt };
        let method = match (method, self.salt.as_ref().filter(|place| *place != "disable"), self.rounds) {
            (Some("plain"), ..) if hash.parse::<Hash>().is_err() => {
                return Ok(hash::of_password(hash.as_bytes()));
            }
            _ if hash.starts_with('$') => return Ok(hash.to_owned()),
            (None, ..) => {
                return Err(
                    "its hash does not say how it was made: give --hash (plain, if it is the password)"
                        .to_owned(),
                );
            }
            (Some(method), _, rounds) if method.starts_with("pbkdf2") => {
                format!("{method}${}", rounds.ok_or("give the iterations of pbkdf2 as --rounds")?)
            }
            (Some(method), Some(place), _) => format!("{method}-{place}"),
            (Some(method), None, _) if salt.is_empty() => format!("{method}-suffix"),
            _ => {
                return Err(
                    "it has a salt: say where that stood, with --salt prefix or --salt suffix".to_owned()
                );
            }
        };
        let byte = |pair: &[u8]| match pair
            .iter()
            .map(|digit| char::from(*digit).to_digit(16))
            .collect::<Vec<_>>()[..]
        {
            [Some(high), Some(low)] => Some((high * 16 + low) as u8),
            _ => None,
        };
        let bytes: Option<Vec<u8>> = hash.as_bytes().chunks(2).map(byte).collect();
        Ok(hash::text(&method, salt.as_bytes(), &bytes.ok_or("its hash is not in hex")?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SHA-256 of `saltsecret`, by `sha256sum`.
    const HEX: &str = "bede90386d450cea8b77b822f8887065e4e5abf132c2f9dccfcc7fbd4cba5e35";

    fn sha256(salt: Option<&str>) -> HashArgs {
        HashArgs { hash: Some("sha256".to_owned()), salt: salt.map(str::to_owned), rounds: None }
    }

    #[test]
    fn users_of_every_form_have_their_password() {
        let own = hash::of_password(b"secret");
        for (file, is_superuser) in [
            (format!("# a comment\n\nada:{own}\n"), false),
            (format!("user_id,password_hash,salt,is_superuser\nada,{HEX},salt,true\n"), true),
            (format!("Salt;User_ID;Password_Hash\r\nsalt;\"ada\";{}\r\n;;\r\n", HEX.to_uppercase()), false),
            (
                format!(
                    r#"[{{"user_id": "ada", "password_hash": "{HEX}", "salt": "salt", "is_superuser": true}}]"#
                ),
                true,
            ),
            ("user_id,password,is_superuser\nada,secret,false".to_owned(), false),
        ] {
            let users = read(file.as_bytes(), None, &sha256(Some("prefix")))
                .unwrap_or_else(|why| panic!("{file}: {why}"));
            assert_eq!(
                (users.len(), &*users[0].name, users[0].is_superuser),
                (1, "ada", is_superuser),
                "{file}"
            );
            assert!(users[0].hash.parse::<Hash>().unwrap().is_of(b"secret"), "{file}");
        }
    }

    #[test]
    fn a_named_format_is_read_as_that_format_only() {
        let own = hash::of_password(b"secret");
        let names = |file: &str, format| {
            let users = read(file.as_bytes(), Some(format), &HashArgs::default())?;
            Ok::<Vec<_>, String>(users.into_iter().map(|user| user.name).collect())
        };
        let lines = format!("{{6b29}}:{own}\n\nuser_id,password:{own}\n");
        assert_eq!(names(&lines, Format::Lines).unwrap(), ["{6b29}", "user_id,password"]);
        assert_eq!(
            names(&format!("user_id,password_hash\n{{6b29}},{own}"), Format::Csv).unwrap(),
            ["{6b29}"]
        );
        for format in [Format::Csv, Format::Json] {
            assert!(names(&format!("ada:{own}"), format).unwrap_err().starts_with("line 1: with --format"));
        }
    }

    #[test]
    fn a_fault_is_told_with_its_line_and_without_the_password() {
        let own = hash::of_password(b"secret");
        for (file, how, said) in [
            ("ada:hunter2", HashArgs::default(), "line 1: its hash does not say how"),
            ("\nhunter2", HashArgs::default(), "line 2: it is not USER:HASH"),
            ("ada:hunter2", sha256(None), "line 1: its hash is not in hex"),
            ("ada:$hunter2", sha256(None), "line 1: it is no hash"),
            (&format!("user_id,password_hash,salt\nada,{HEX},salt"), sha256(None), "line 2: it has a salt"),
            (&format!("ada:{own}\nada:{own}"), HashArgs::default(), "line 2: the user \"ada\" is in line 1"),
            ("user_id,password\nada,hunter2,x", HashArgs::default(), "line 2: it has 3 columns"),
            (
                r#"{"user_id": "ada", "password": hunter2}"#,
                HashArgs::default(),
                "line 1: it is no valid JSON",
            ),
            ("# none", HashArgs::default(), "it has no users"),
        ] {
            let why = read(file.as_bytes(), None, &how).unwrap_err();
            assert!(why.starts_with(said) && !why.contains("hunter2"), "{file}: {why}");
        }
    }
}
