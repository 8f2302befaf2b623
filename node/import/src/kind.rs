//! Detects the type of a file by its first line that is not a comment.

const EMPTY: &str = "the file is empty, or has only comments: leave it out. If it is the acl_file, it \
    allowed nothing, \
                     so also run `carillon login rules set 'deny all #'`";
const UNKNOWN: &str = "the file type is not recognised: give mosquitto's mosquitto.db, acl_file or password file, \
                       EMQX's acl.conf, export or saved REST responses, or a table of devices whose header has a \
                       column fcm, apns, endpoint or token";

/// The names that the column of users has in EMQX's own files, and in its SQL tables.
pub const USER_COLUMNS: [&str; 2] = ["user_id", "username"];
/// A spreadsheet may have a title, or `sep=,`, above the header.
pub const HEADER_LINE_MAX: usize = 5;

/// Of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `mosquitto.db`.
    MosquittoDb,
    /// mosquitto's `acl_file`.
    MosquittoAcl,
    /// An export of EMQX 4, or REST answers of EMQX 5.
    EmqxJson,
    /// EMQX's `acl.conf`.
    EmqxAcl,
    /// A password file, or users as CSV or JSON. The caller reads it.
    Users,
}

impl Kind {
    /// As people know it.
    pub fn name(self) -> &'static str {
        match self {
            Self::MosquittoDb => "mosquitto's database",
            Self::MosquittoAcl => "mosquitto's ACL file",
            Self::EmqxJson => "EMQX's export or REST responses",
            Self::EmqxAcl => "EMQX's acl.conf",
            Self::Users => "a file of users",
        }
    }

    pub(crate) fn of(text: &str) -> Result<Self, String> {
        if text.as_bytes().get(257..262) == Some(b"ustar") && text.contains('\0') {
            return Err("the file is an archive".to_owned());
        }
        let mut lines =
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', '%']));
        let first = lines.next().ok_or(EMPTY)?;
        let word = first.split_whitespace().next();
        if is_password_line(first) {
            Ok(Self::Users)
        } else if first.starts_with(['{', '[']) {
            let inside = first.trim_start_matches(['{', '[', ' ', '\t']);
            let inside = if inside.is_empty() { lines.next().unwrap_or("") } else { inside };
            Ok(if inside.starts_with("allow") || inside.starts_with("deny") {
                Self::EmqxAcl
            } else if has_users(text) {
                Self::Users
            } else {
                Self::EmqxJson
            })
        } else if matches!(word, Some("topic" | "user" | "pattern")) {
            Ok(Self::MosquittoAcl)
        } else if !first.contains('\0')
            && (first.contains(':') || text.lines().take(HEADER_LINE_MAX).any(may_be_header))
        {
            Ok(Self::Users)
        } else {
            Err(UNKNOWN.to_owned())
        }
    }
}

/// Whether this is `USER:$HASH`, whatever the name begins with.
pub fn is_password_line(line: &str) -> bool {
    let is_rule = line.starts_with("{allow") || line.starts_with("{deny");
    !is_rule && line.split_once(':').is_some_and(|(_, hash)| hash.starts_with('$') && !hash.starts_with("${"))
}

/// Whether this line names the columns that a table of users needs.
pub fn may_be_header(line: &str) -> bool {
    let line = line.to_lowercase();
    line.contains("password") && USER_COLUMNS.iter().any(|name| line.contains(name))
}

fn has_users(json: &str) -> bool {
    let first = json.trim_start().trim_start_matches('[');
    let first = serde_json::Deserializer::from_str(first).into_iter::<serde_json::Value>().next();
    first
        .and_then(Result::ok)
        .is_some_and(|first| first.get("user_id").is_some() || first.get("password_hash").is_some())
}
