//! Tells files apart by their first line that is no comment.

const UNKNOWN: &str = "it is of no known kind: give mosquitto's mosquitto.db, acl_file or password file, \
                       or EMQX's acl.conf, export or saved REST answers";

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
            Self::EmqxJson => "EMQX's export or REST answers",
            Self::EmqxAcl => "EMQX's acl.conf",
            Self::Users => "a file of users",
        }
    }

    pub(crate) fn of(text: &str) -> Result<Self, String> {
        if text.as_bytes().get(257..262) == Some(b"ustar") && text.contains('\0') {
            return Err("it is an archive".to_owned());
        }
        let mut lines =
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', '%']));
        let first = lines.next().ok_or("it is empty, or has only comments: leave it out")?;
        let word = first.split_whitespace().next();
        if first.starts_with(['{', '[']) {
            let inside = first.trim_start_matches(['{', '[', ' ', '\t']);
            let inside = if inside.is_empty() { lines.next().unwrap_or("") } else { inside };
            Ok(if inside.starts_with("allow") || inside.starts_with("deny") {
                Self::EmqxAcl
            } else if has_users(text) {
                Self::Users
            } else {
                Self::EmqxJson
            })
        } else if matches!(word, Some("topic" | "user" | "pattern")) && !first.contains(":$") {
            Ok(Self::MosquittoAcl)
        } else if !first.contains('\0') && (first.contains(':') || first.to_lowercase().contains("user_id")) {
            Ok(Self::Users)
        } else {
            Err(UNKNOWN.to_owned())
        }
    }
}

fn has_users(json: &str) -> bool {
    let first = json.trim_start().trim_start_matches('[');
    let first = serde_json::Deserializer::from_str(first).into_iter::<serde_json::Value>().next();
    first.and_then(Result::ok).is_some_and(|first| first.get("user_id").is_some())
}
