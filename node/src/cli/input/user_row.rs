//! Converts one row of a user file to a user with a password hash. Every column is either used, known to be harmless,
//! or refused.

use clap::Args;
use cluster_grpc::admin::User;
use cluster_proto::login::USER_NAME_LEN_MAX;
use import::USER_COLUMNS;
use login::hash::{self, Hash};
use serde_json::{Map, Value};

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

const USED: [&str; 5] = ["password_hash", "password", "salt", "is_superuser", "namespace"];
/// The other columns of the SQL tables that EMQX's manual suggests.
const HARMLESS: [&str; 5] = ["id", "_id", "created", "created_at", "updated_at"];
/// Digits of md5, sha1, sha256, sha384 and sha512 in hex.
const DIGEST_LENS: [usize; 5] = [32, 40, 64, 96, 128];
/// How databases export a missing value, in any letter case.
const SQL_NULLS: [&str; 2] = ["NULL", "\\N"];

/// The options that describe the hashes and columns of a user file.
#[derive(Debug, Default, Args)]
pub(in crate::cli) struct UserArgs {
    /// The method of the hashes that are given in hex; `plain` means clear-text passwords, which the command hashes
    #[arg(long, value_name = "METHOD", value_parser = METHODS)]
    pub hash: Option<String>,
    /// For plain, md5 and sha hashes: whether the salt was put before or after the password, or not used
    #[arg(long, value_name = "PLACE", value_parser = ["prefix", "suffix", "disable"], requires = "hash")]
    pub salt: Option<String>,
    /// For pbkdf2 hashes: the number of iterations
    #[arg(long, value_name = "N", requires = "hash")]
    pub rounds: Option<u32>,
    /// Import only the users of this EMQX namespace; '' selects those without one
    #[arg(long, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Ignore this column of the user file; may be repeated
    #[arg(long, value_name = "NAME")]
    pub ignore_column: Vec<String>,
}

/// The columns of one user, by name.
pub(super) struct Row(pub(super) Map<String, Value>);

impl Row {
    /// Returns `None` if the user is in another namespace.
    pub(super) fn user(mut self, args: &UserArgs) -> Result<Option<User>, String> {
        self.0.retain(|name, _| !args.ignore_column.iter().any(|ignored| ignored.eq_ignore_ascii_case(name)));
        self.check_columns()?;
        let namespace = self.text("namespace")?;
        match &args.namespace {
            Some(wanted) if wanted != namespace => return Ok(None),
            None if !namespace.is_empty() => {
                return Err(format!(
                    "the user is in the namespace {namespace:?}: import each namespace into its own app, with --namespace and --app"
                ));
            }
            _ => {}
        }
        let name = self.one_of(USER_COLUMNS)?;
        if !(1..=USER_NAME_LEN_MAX).contains(&name.len()) {
            return Err(format!("the user name (user_id) must have 1 to {USER_NAME_LEN_MAX} bytes"));
        }
        let is_superuser = self.0.get("is_superuser").map_or(Some(false), flag);
        let is_superuser = is_superuser.ok_or("is_superuser must be true or false")?;
        if is_superuser && !namespace.is_empty() {
            return Err("EMQX refuses a superuser in a namespace: set is_superuser to false".to_owned());
        }
        let hash = self.hash(args)?;
        hash.parse::<Hash>()?;
        Ok(Some(User { name: name.to_owned(), hash, is_superuser, rules: Vec::new() }))
    }

    /// Refuses unknown columns, because one such as `enabled` may be what locks a user out.
    fn check_columns(&self) -> Result<(), String> {
        let is_known =
            |name: &str| USER_COLUMNS.iter().chain(&USED).chain(&HARMLESS).any(|known| *known == name);
        match self.0.iter().find(|(name, value)| !is_known(name) && !value.is_null() && *value != "") {
            Some((name, _)) => Err(format!(
                "the column {name:?} is not known: if it does not matter, pass --ignore-column {name:?}"
            )),
            None => Ok(()),
        }
    }

    fn text(&self, name: &str) -> Result<&str, String> {
        match self.0.get(name) {
            None | Some(Value::Null) => Ok(""),
            Some(value) => value.as_str().ok_or_else(|| format!("{name} must be a string")),
        }
    }

    fn one_of(&self, [first, second]: [&str; 2]) -> Result<&str, String> {
        match (self.text(first)?, self.text(second)?) {
            (value, "") | ("", value) => Ok(value),
            _ => Err(format!("the user has both {first} and {second}: exclude one with --ignore-column")),
        }
    }

    /// The column `password` has clear text in EMQX 5's files, and a hash of any form in SQL tables.
    fn hash(&self, args: &UserArgs) -> Result<String, String> {
        let is_sql = !self.text("username")?.is_empty();
        // Under any header: an export may have renamed its columns, and anybody can guess such a password.
        let is_null = |text: &str| SQL_NULLS.iter().any(|null| null.eq_ignore_ascii_case(text));
        let unless_null = |text| if is_null(text) { "" } else { text };
        let secret = unless_null(self.one_of(["password_hash", "password"])?);
        let salt = unless_null(self.text("salt")?);
        if secret.is_empty() {
            return Err(
                "the user has no password_hash or password, or it is NULL; note that EMQX's list of users omits them".to_owned()
            );
        }
        let is_digest =
            DIGEST_LENS.contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_hexdigit());
        let may_be_hash = is_sql || is_digest || !salt.is_empty() || secret.matches('$').count() >= 3;
        if args.hash.is_none() && !self.text("password")?.is_empty() && !may_be_hash {
            return Ok(hash::of_password(secret.as_bytes()));
        }
        args.whole(secret, salt)
    }
}

/// A boolean in the forms that databases export.
fn flag(value: &Value) -> Option<bool> {
    match value.as_str().map_or_else(|| value.to_string(), str::to_lowercase).as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" | "" | "null" | "\\n" => Some(false),
        _ => None,
    }
}

impl UserArgs {
    /// Returns the hash in the stored form, which names its method.
    fn whole(&self, hash: &str, salt: &str) -> Result<String, String> {
        const SALT_PLACE: &str = "the user has a salt: give its position with --salt prefix or --salt suffix";
        let method = self.hash.as_deref().map(|method| if method == "sha" { "sha1" } else { method });
        let salt = if self.salt.as_deref() == Some("disable") { "" } else { salt };
        let method = match (method, self.salt.as_deref().filter(|place| *place != "disable"), self.rounds) {
            (Some("plain"), place, _) if hash.parse::<Hash>().is_err() => {
                let password = match place {
                    Some("prefix") => hash.strip_prefix(salt),
                    None if !salt.is_empty() => return Err(SALT_PLACE.to_owned()),
                    _ => hash.strip_suffix(salt),
                };
                let password = password.ok_or("the salt is not where --salt says: correct that option")?;
                return Ok(hash::of_password(password.as_bytes()));
            }
            _ if hash.starts_with('$') => return Ok(hash.to_owned()),
            (None, ..) => {
                return Err(
                    "the hash does not name its method: give --hash (plain, if the value is the password)"
                        .to_owned(),
                );
            }
            (Some(method), _, rounds) if method.starts_with("pbkdf2") => {
                format!("{method}${}", rounds.ok_or("give the iterations of pbkdf2 as --rounds")?)
            }
            (Some(method), Some(place), _) => format!("{method}-{place}"),
            (Some(method), None, _) if salt.is_empty() => format!("{method}-suffix"),
            _ => return Err(SALT_PLACE.to_owned()),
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
        Ok(hash::text(&method, salt.as_bytes(), &bytes.ok_or("the hash is not in hex")?))
    }
}
