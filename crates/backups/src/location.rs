//! Parses the URL of a directory or a bucket.

use std::{
    fmt,
    path::{Component, PathBuf},
    str::FromStr,
};

use percent_encoding::percent_decode_str;

use crate::name::EXTENSION;

/// Where backups are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory on the machine that reads or writes.
    Directory(PathBuf),
    /// The keys below a prefix in an S3 bucket.
    Bucket {
        /// The bucket's name.
        bucket: String,
        /// Empty, or segments that each end with a slash.
        prefix: String,
    },
}

impl Location {
    /// If the last segment is the name of a backup file, returns the location that holds the file, and the name.
    pub fn split_file(&self) -> Option<(Self, String)> {
        let (parent, file) = match self {
            Self::Directory(path) => {
                (Self::Directory(path.parent()?.to_owned()), path.file_name()?.to_str()?)
            }
            Self::Bucket { bucket, prefix } => {
                let key = prefix.strip_suffix('/')?;
                let (prefix, file) = key.split_at(key.rfind('/').map_or(0, |slash| slash + 1));
                (Self::Bucket { bucket: bucket.clone(), prefix: prefix.to_owned() }, file)
            }
        };
        file.ends_with(EXTENSION).then(|| (parent, file.to_owned()))
    }

    /// Returns the URL of a file in this location.
    pub fn url_of(&self, file: impl fmt::Display) -> String {
        format!("{}/{file}", self.to_string().trim_end_matches('/'))
    }

    fn directory(path: &str) -> Result<Self, &'static str> {
        let path = PathBuf::from(path);
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return Err("needs an absolute path without `..`, like file:///var/lib/carillon-backups");
        }
        Ok(Self::Directory(path.components().collect()))
    }

    fn bucket(rest: &str) -> Result<Self, &'static str> {
        if rest.contains(['@', '?', '#']) {
            return Err("must contain no credentials or options: write only s3://BUCKET/PREFIX");
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric()) || !bucket.chars().all(is_allowed) {
            return Err("needs the name of a bucket after s3://; the server's address is a separate setting");
        }
        let prefix = object_store::path::Path::parse(prefix)
            .map_err(|_| "has a prefix with an empty segment, `.` or `..`: correct the prefix")?;
        let prefix = format!("{prefix}/").trim_start_matches('/').to_owned();
        Ok(Self::Bucket { bucket: bucket.to_owned(), prefix })
    }
}

/// An error follows the name of the setting or option. It never quotes the text, which may contain a secret.
impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if text.contains(char::is_control) {
            return Err("contains a control character: remove it");
        }
        match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => Self::bucket(rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("file") => {
                Self::directory(&percent_decode_str(rest).decode_utf8().map_err(|_| "is not UTF-8")?)
            }
            None if text.starts_with('/') => Self::directory(text),
            _ => Err("must be file:///DIRECTORY or s3://BUCKET/PREFIX"),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{}", path.display().to_string().replace('%', "%25")),
            Self::Bucket { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Location {
        text.parse().unwrap()
    }

    #[test]
    fn the_usual_spellings_name_one_location() {
        for text in ["s3://b/x/y", "s3://b/x/y/", " S3://b/x/y\n"] {
            assert_eq!(parsed(text).to_string(), "s3://b/x/y/");
        }
        assert_eq!(parsed("s3://b").url_of("f"), "s3://b/f");
        for text in ["file:///mnt/a b", "file:///mnt/a%20b/", "/mnt//a b/"] {
            assert_eq!(parsed(text), Location::Directory("/mnt/a b".into()));
        }
        assert_eq!(parsed(&parsed("/a%20b").to_string()), Location::Directory("/a%20b".into()));
    }

    #[test]
    fn an_unclear_url_is_refused_without_being_quoted() {
        let unclear = [
            "",
            "secret",
            "file://secret",
            "file:///a/../secret",
            "file:///a/%2e%2e/secret",
            "https://secret.example/b",
            "s3://",
            "s3://../secret",
            "s3://id:secret@b/x",
            "s3://secret:9000/b",
            "s3://b/x?secret",
            "s3://b/x//secret",
            "s3://b/../secret",
        ];
        for text in unclear {
            assert!(!text.parse::<Location>().expect_err(text).contains("secret"), "{text}");
        }
    }

    #[test]
    fn only_a_url_that_ends_with_the_extension_names_a_file() {
        for parent in ["s3://b", "s3://b/x/y", "file:///mnt"] {
            let file = parsed(&format!("{parent}/a.backup")).split_file();
            assert_eq!(file, Some((parsed(parent), "a.backup".to_owned())));
            assert_eq!(parsed(parent).split_file(), None);
        }
        assert_eq!(parsed("s3://a.backup").split_file(), None);
    }
}
