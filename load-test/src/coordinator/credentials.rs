//! The clients' credentials: a file of `client id,user name,password` lines, given by the user or generated.

use std::{
    env,
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use carillon_text::Lines;
use standard_push::users;

use crate::{
    clock::now_ns,
    push_api::{Api, TERMINALS_PER_CALL},
    step::CREDENTIAL_LEN_MAX,
};

#[derive(Debug)]
pub(crate) struct Credentials {
    path: PathBuf,
    /// Whether this run generated the file, and so must remove it.
    is_ours: bool,
}

impl Credentials {
    /// Fails unless the file has a line for each client.
    pub(crate) fn given(path: &Path, clients: u32) -> Result<Self> {
        let credentials = Self { path: path.to_owned(), is_ours: false };
        credentials.ids(clients)?;
        Ok(credentials)
    }

    /// Registers `load-0`, `load-1` and so on, and writes their credentials to a file that only its owner can read. The
    /// clients join the apps in turn; the empty name is the default app.
    pub(crate) async fn issue(api: &Api, clients: u32, apps: &[String]) -> Result<Self> {
        for app in apps.iter().filter(|app| !app.is_empty()) {
            api.create_app(app.clone()).await?;
        }
        let path = env::temp_dir().join(format!("carillon-load-{:x}.credentials", now_ns()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let mut file = BufWriter::new(file.with_context(|| format!("create {}", path.display()))?);
        let credentials = Self { path, is_ours: true };
        for first in (0..clients).step_by(TERMINALS_PER_CALL) {
            let end = clients.min(first + TERMINALS_PER_CALL as u32);
            let mut issued = Vec::new();
            for start in (first..end).take(apps.len()) {
                let numbers = (start..end).step_by(apps.len());
                let ids = numbers.clone().map(users::id).collect();
                let app = apps[start as usize % apps.len()].clone();
                issued.extend(numbers.zip(api.issue_credentials(app, ids).await?));
            }
            issued.sort_by_key(|(number, _)| *number);
            for (_, one) in issued {
                writeln!(file, "{},{},{}", one.terminal, one.username, one.token)?;
            }
        }
        file.flush().context("write the credentials")?;
        Ok(credentials)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the client ids of the first `count` lines.
    pub(crate) fn ids(&self, count: u32) -> Result<Vec<String>> {
        let path = self.path.display();
        let file = File::open(&self.path).with_context(|| format!("read the credentials in {path}"))?;
        let lines = Lines::new(file, CREDENTIAL_LEN_MAX)?.take(count as usize);
        let ids: Vec<_> = lines.map(|line| line.map(|line| client_id(&line))).collect::<io::Result<_>>()?;
        ensure!(
            ids.len() == count as usize,
            "{path} has {} lines, but needs one for each of the {count} clients",
            ids.len()
        );
        Ok(ids)
    }
}

impl Drop for Credentials {
    fn drop(&mut self) {
        if self.is_ours {
            // A leftover file is in the temporary directory, and its tokens expire after a day.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn client_id(line: &str) -> String {
    line.split(',').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_too_few_lines_is_refused_and_left_where_it_is() {
        let dir = tempfile::tempdir().expect("dir");
        let path = dir.path().join("credentials");
        fs::write(&path, "a,default,x\nb,default,y\n").expect("write");
        let credentials = Credentials::given(&path, 2).expect("enough");
        assert_eq!(credentials.ids(2).expect("enough"), ["a", "b"]);
        assert!(Credentials::given(&path, 3).is_err());
        drop(credentials);
        assert!(path.exists());
    }
}
