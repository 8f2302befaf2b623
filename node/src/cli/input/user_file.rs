//! Parses files of users in the formats of mosquitto and EMQX: `USER:HASH` lines, CSV or JSON.
//!
//! An error must never quote a line, because the line may hold a password.

use std::{
    collections::{HashMap, HashSet},
    io::Read,
};

use carillon_text::{Lines, Record, Records};
use cluster_grpc::admin::User;
use csv_core::{Reader, ReaderBuilder};
use import::{HEADER_LINE_MAX, USER_COLUMNS, is_password_line, may_be_header};

use super::{
    csv::cells,
    format::{Format, next_record},
    user_row::{Row, UserArgs},
};

/// The maximum size after decompression. An array of several hundred thousand users may stand on one line.
const FILE_LEN_MAX: usize = 1024 * 1024 * 1024;

/// The header of a table.
struct Header {
    reader: Reader,
    names: Vec<String>,
}

pub(in crate::cli) fn read(
    source: impl Read,
    format: Option<Format>,
    args: &UserArgs,
) -> Result<Vec<User>, String> {
    let mut bytes = Vec::new();
    source.take(FILE_LEN_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() > FILE_LEN_MAX {
        return Err(format!("the file is longer than {FILE_LEN_MAX} bytes: split it"));
    }
    let text = carillon_text::decode(&bytes, FILE_LEN_MAX).map_err(|error| error.to_string())?;
    let (format, first_line) = layout(&text, format);
    let mut records =
        Records::new(Lines::new(text.as_bytes(), FILE_LEN_MAX).map_err(|error| error.to_string())?);
    let mut header = None;
    let mut users = Vec::new();
    let mut lines_of = HashMap::new();
    while let Some(record) = next_record(&mut records, format) {
        let (line, record) = record.map_err(|error| error.to_string())?;
        if line < first_line {
            continue;
        }
        let user =
            row(record, format, &mut header).and_then(|row| row.map_or(Ok(None), |row| row.user(args)));
        let Some(user) = user.map_err(|why| format!("line {line}: {why}"))? else { continue };
        if let Some(first) = lines_of.insert(user.name.clone(), line) {
            return Err(format!("line {line}: the user {:?} is in line {first} too: remove one", user.name));
        }
        users.push(user);
    }
    match &args.namespace {
        _ if !users.is_empty() => Ok(users),
        Some(namespace) => Err(format!("the file has no users in the namespace {namespace:?}")),
        None => Err("the file has no users".to_owned()),
    }
}

/// Returns the format that the first lines show, and the number of the first line after a table's title.
fn layout(text: &str, named: Option<Format>) -> (Option<Format>, usize) {
    let first = text
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with('#'))
        .unwrap_or_default();
    let is_json = first.starts_with(['{', '[']);
    let may_be_user = |line: &str| is_password_line(line) || (line.contains(':') && !line.contains(' '));
    let mut top = text.lines().take(HEADER_LINE_MAX).take_while(|line| !may_be_user(line));
    match (named, top.position(|line| Header::of(line).is_some())) {
        (None, _) if is_password_line(first) => (Some(Format::Lines), 1),
        (None | Some(Format::Csv), Some(at)) if !is_json => (Some(Format::Csv), at + 1),
        _ => (named, 1),
    }
}

/// Returns `None` if the record holds no user.
fn row(record: Record, format: Option<Format>, header: &mut Option<Header>) -> Result<Option<Row>, String> {
    let line = match record {
        Record::Object(json) => {
            return serde_json::from_str(&json)
                .map(|fields| Some(Row(fields)))
                .map_err(|_| "invalid JSON; for USER:HASH lines, pass --format lines".to_owned());
        }
        Record::Line(_) if format == Some(Format::Json) => {
            return Err("with --format json, each user is an object with user_id".to_owned());
        }
        Record::Line(line) => line,
    };
    if format != Some(Format::Lines)
        && let Some(new) = Header::of(&line)
    {
        let mut seen = HashSet::new();
        if let Some(twice) = new.names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            return Err(format!("two columns are called {twice:?}: rename one"));
        }
        *header = Some(new);
        return Ok(None);
    }
    let pairs: Vec<(String, String)> = match header {
        Some(Header { reader, names }) => match cells(reader, &line)? {
            cells if cells.iter().all(String::is_empty) => return Ok(None),
            cells if cells.len() == names.len() => names.iter().cloned().zip(cells).collect(),
            cells => {
                return Err(format!(
                    "the row has {} columns, but the header has {}",
                    cells.len(),
                    names.len()
                ));
            }
        },
        None if line.trim_start().starts_with('#') => return Ok(None),
        None if format == Some(Format::Csv) => {
            return Err(
                "with --format csv, the first line is a header with user_id and password_hash".to_owned()
            );
        }
        None => {
            let (name, hash) = line
                .split_once(':')
                .ok_or("expected USER:HASH, or a header with user_id: remove any text before the users")?;
            vec![
                ("user_id".to_owned(), name.trim().to_owned()),
                ("password_hash".to_owned(), hash.trim().to_owned()),
            ]
        }
    };
    Ok(Some(Row(pairs.into_iter().map(|(name, value)| (name, value.into())).collect())))
}

impl Header {
    fn of(line: &str) -> Option<Self> {
        let line = (may_be_header(line) && !line.starts_with("# ")).then(|| line.to_lowercase())?;
        b",;\t|".iter().find_map(|separator| {
            let mut reader = ReaderBuilder::new().delimiter(*separator).build();
            let names = cells(&mut reader, &line).ok()?;
            let has_user = names.iter().any(|name| USER_COLUMNS.contains(&name.as_str()));
            let has_password = names.iter().any(|name| name == "password" || name == "password_hash");
            (has_user && has_password).then_some(Self { reader, names })
        })
    }
}

#[cfg(test)]
mod tests {
    use login::hash::{self, Hash};

    use super::*;

    /// SHA-256 of `saltsecret`, by `sha256sum`.
    const HEX: &str = "bede90386d450cea8b77b822f8887065e4e5abf132c2f9dccfcc7fbd4cba5e35";

    fn sha256(salt: Option<&str>) -> UserArgs {
        UserArgs { hash: Some("sha256".to_owned()), salt: salt.map(str::to_owned), ..UserArgs::default() }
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
            (format!("user_id,password,salt\nada,{HEX},salt"), false),
            (
                format!("id,username,password_hash,salt,is_superuser,created\n1,ada,{HEX},salt,t,2026-01-01"),
                true,
            ),
            (format!("sep=,\nUsers: all\n\nuser_id,password_hash,salt\nada,{HEX},salt"), false),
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
            let users = read(file.as_bytes(), Some(format), &UserArgs::default())?;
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
            ("ada:hunter2", UserArgs::default(), "line 1: the hash does not name its method"),
            ("\nhunter2", UserArgs::default(), "line 2: expected USER:HASH"),
            ("ada:hunter2", sha256(None), "line 1: the hash is not in hex"),
            ("ada:$hunter2", sha256(None), "line 1: the password hash has an unknown format"),
            (
                &format!("user_id,password_hash,salt\nada,{HEX},salt"),
                sha256(None),
                "line 2: the user has a salt",
            ),
            (&format!("ada:{own}\nada:{own}"), UserArgs::default(), "line 2: the user \"ada\" is in line 1"),
            ("user_id,password\nada,hunter2,x", UserArgs::default(), "line 2: the row has 3 columns"),
            (r#"{"user_id": "ada", "password": hunter2}"#, UserArgs::default(), "line 1: invalid JSON"),
            ("# none", UserArgs::default(), "the file has no users"),
        ] {
            let why = read(file.as_bytes(), None, &how).unwrap_err();
            assert!(why.starts_with(said) && !why.contains("hunter2"), "{file}: {why}");
        }
    }

    fn has_secret(file: &str, args: &UserArgs) -> Result<bool, String> {
        Ok(read(file.as_bytes(), None, args)?[0].hash.parse::<Hash>()?.is_of(b"secret"))
    }

    #[test]
    fn the_column_password_is_clear_text_only_if_nothing_suggests_a_hash() {
        let (none, own) = (UserArgs::default(), hash::of_password(b"secret"));
        assert_eq!(has_secret("user_id,password\nada,secret", &none), Ok(true));
        assert_eq!(has_secret(&format!("user_id,password\nada,{own}"), &none), Ok(true));
        for row in [format!("{HEX},"), "secret,salt".to_owned()] {
            assert!(
                has_secret(&format!("user_id,password,salt\nada,{row}"), &none)
                    .unwrap_err()
                    .contains("--hash")
            );
        }
    }

    #[test]
    fn neither_an_unknown_hash_nor_a_null_of_an_sql_table_becomes_a_password() {
        let plain = UserArgs { hash: Some("plain".to_owned()), ..UserArgs::default() };
        for value in ["{SSHA}c2VjcmV0", "*14E65567", "secret"] {
            let refusal = has_secret(&format!("username,password\nada,{value}"), &UserArgs::default());
            assert!(refusal.unwrap_err().contains("--hash"), "{value}");
        }
        for null in ["NULL", "null", "Null", "\\N"] {
            let refusal = has_secret(&format!("user_id,password\nada,{null}"), &UserArgs::default());
            assert!(refusal.unwrap_err().contains("no password"), "{null}");
            assert!(
                has_secret(&format!("username,password\nada,{null}"), &plain)
                    .unwrap_err()
                    .contains("no password")
            );
            assert_eq!(has_secret(&format!("username,password,salt\nada,secret,{null}"), &plain), Ok(true));
        }
    }

    #[test]
    fn a_plain_password_is_stored_with_its_salt() {
        let plain = |salt| UserArgs { hash: Some("plain".to_owned()), ..sha256(salt) };
        let file = "user_id,password_hash,salt\nada,secretNaCl,NaCl";
        assert_eq!(has_secret(file, &plain(Some("suffix"))), Ok(true));
        assert!([Some("prefix"), None].into_iter().all(|salt| has_secret(file, &plain(salt)).is_err()));
    }

    #[test]
    fn namespaces_are_not_merged() {
        let file =
            "user_id,password,is_superuser,namespace\nada,p,false,north\nbob,p,true,south\neve,p,false,";
        let names = |namespace: Option<&str>| {
            let args = UserArgs { namespace: namespace.map(str::to_owned), ..UserArgs::default() };
            read(file.as_bytes(), None, &args)
                .map(|users| users.into_iter().map(|user| user.name).collect::<String>())
        };
        assert_eq!([names(Some("north")).unwrap(), names(Some("")).unwrap()], ["ada", "eve"]);
        assert!(names(None).unwrap_err().contains("--namespace"));
        assert!(names(Some("south")).unwrap_err().contains("superuser"));
    }

    #[test]
    fn an_unknown_column_is_refused_unless_it_is_ignored() {
        let file = "user_id,password,Enabled\nada,secret,0";
        assert!(has_secret(file, &UserArgs::default()).unwrap_err().contains("--ignore-column"));
        let args = UserArgs { ignore_column: vec!["Enabled".to_owned()], ..UserArgs::default() };
        assert_eq!(has_secret(file, &args), Ok(true));
    }

    #[test]
    fn a_name_in_braces_is_no_json() {
        let file = format!("{{3F25-04E0}}:{}", hash::of_password(b"secret"));
        assert_eq!(has_secret(&file, &UserArgs::default()), Ok(true));
    }

    #[test]
    fn a_comment_is_no_header_and_a_user_is_no_title() {
        let plain = UserArgs { hash: Some("plain".to_owned()), ..UserArgs::default() };
        for file in ["# columns: id,username,password\nada:secret", "ada:secret\nuser_id,password\nbob,other"]
        {
            assert_eq!(has_secret(file, &plain), Ok(true), "{file}");
        }
    }
}
