//! Lists, requests and reads the backups that a cluster stores in a directory or bucket.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use backups::{Catalog, Location, S3Options, Stop, Store};
use clap::Args;
use cluster_grpc::admin::{ListBackupsRequest, ListBackupsResponse, StoreBackupRequest, StoredBackup};
use net::pem::CaSource;
use serde_json::{Value, json};

use crate::{
    cli::{
        Failure,
        client::{Client, Repeat, rpc},
        input::files,
        output::{Out, progress::Progress, table, time},
    },
    config::{Config, Purpose, variables},
};

/// How to reach a bucket. Each option overrides the setting `backup.s3_*` of this machine's configuration.
#[derive(Debug, Args)]
pub(super) struct S3Args {
    /// The URL of the S3 server [default: AWS_ENDPOINT_URL, or else AWS]
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// The region of the bucket [default: AWS_REGION, or else us-east-1]
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// CAs (PEM) to trust for the S3 server, in addition to those of the system
    #[arg(long, value_name = "FILE")]
    s3_ca: Option<PathBuf>,
    /// A file with the access key [default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY]
    #[arg(long, value_name = "FILE")]
    s3_credentials_file: Option<PathBuf>,
    /// Without an access key, ask the metadata service of the cloud or the container platform for credentials
    #[arg(long)]
    s3_instance_credentials: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ListArgs {
    /// List this directory or s3://BUCKET/PREFIX directly, which needs no cluster
    #[arg(long, value_name = "URL")]
    pub from: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Args,
}

/// A backup that is ready to be read.
pub(super) struct Opened {
    pub content: Box<dyn Read>,
    pub len: Option<u64>,
    /// The URL of the backup, if it was chosen as the newest.
    pub chosen: Option<String>,
}

impl S3Args {
    /// Without `config`, only the variables of this process configure the bucket and the egress proxy.
    fn open(&self, location: &Location, config: Option<&Config>) -> Result<Box<dyn Store>, Failure> {
        let config = match (config, location) {
            (Some(config), _) => config.clone(),
            (None, Location::Directory(_)) => Config::default(),
            (None, Location::Bucket { .. }) => Config::load(None, variables()?, Purpose::Print)?,
        };
        if let Location::Bucket { .. } = location {
            net::egress::set(config.egress.route(config.egress.credentials()?));
        }
        let set = config.backups().s3;
        let options = S3Options {
            endpoint: self.s3_endpoint.clone().or(set.endpoint),
            region: self.s3_region.clone().or(set.region),
            ca: self.s3_ca.clone().map(CaSource::File).or(set.ca),
            credentials_file: self.s3_credentials_file.clone().or(set.credentials_file),
            checksums: set.checksums,
            instance_credentials: self.s3_instance_credentials || set.instance_credentials,
        };
        backups::open(location, &options, Stop::default()).map_err(|error| failed(location, error))
    }

    /// Opens the file that `from` names, or the newest backup in the directory or prefix that it names.
    pub(super) fn open_backup(
        &self,
        from: &Path,
        cluster: Option<u64>,
        config: Option<&Config>,
    ) -> Result<Opened, Failure> {
        let location = match location(from)? {
            Location::Directory(path) if !path.is_dir() => {
                let file = File::open(&path).map_err(|error| files::named(from, &error))?;
                let len = file.metadata().ok().map(|found| found.len());
                return Ok(Opened { content: Box::new(file), len, chosen: None });
            }
            location => location,
        };
        let named = location.split_file().filter(|_| matches!(location, Location::Bucket { .. }));
        let store = self.open(named.as_ref().map_or(&location, |(parent, _)| parent), config)?;
        let (file, chosen) = match named {
            Some((_, file)) => (file, None),
            None => {
                let newest = catalog(&*store, &location)?.newest(cluster);
                let name = newest.map_err(|why| Failure::Refused(format!("{location} {why}")))?;
                (name.to_string(), Some(location.url_of(name)))
            }
        };
        let (content, len) = store.read(&file).map_err(|error| failed(from.display(), error))?;
        Ok(Opened { content, len: Some(len), chosen })
    }
}

fn location(from: &Path) -> Result<Location, Failure> {
    match from.to_str().filter(|text| text.contains("://") && !from.exists()) {
        Some(url) => url.parse().map_err(|why| Failure::Usage(format!("--from {why}"))),
        None => Ok(Location::Directory(std::path::absolute(from)?)),
    }
}

fn catalog(store: &dyn Store, location: &Location) -> Result<Catalog, Failure> {
    store.list().map(Catalog::new).map_err(|error| failed(location, error))
}

fn failed(place: impl std::fmt::Display, error: std::io::Error) -> Failure {
    Failure::Refused(format!("{place}: {error}"))
}

/// `carillon backup list --from`.
pub(super) fn list_directly(from: &Path, args: &ListArgs, out: &mut Out) -> Result<(), Failure> {
    let location = location(from)?;
    let catalog = catalog(&*args.s3.open(&location, None)?, &location)?;
    print(&api::listed_backups(&location, &catalog), out)
}

/// `carillon backup list`.
pub(in crate::cli) async fn list((): (), client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    print(
        &client.call(ListBackupsRequest {}, rpc!(cluster.list_backups).with_repeat(Repeat::Slow)).await?,
        out,
    )
}

/// `carillon backup now`.
pub(in crate::cli) async fn now((): (), client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let progress = Progress::start("backing up");
    let stored = client.call(StoreBackupRequest {}, rpc!(cluster.store_backup)).await?;
    drop(progress);
    out.result(&to_json(&stored), || format!("stored and verified {} ({} bytes)", stored.url, stored.size))
}

fn print(ListBackupsResponse { backups }: &ListBackupsResponse, out: &mut Out) -> Result<(), Failure> {
    let row = |backup: &StoredBackup| {
        let verified = if backup.verified { "yes" } else { "no" };
        let StoredBackup { url, cluster, taken_at_ms, size, .. } = backup;
        vec![time(*taken_at_ms), cluster.to_string(), size.to_string(), verified.to_owned(), url.clone()]
    };
    out.result(&json!({ "backups": backups.iter().map(to_json).collect::<Vec<_>>() }), || {
        match backups.len() {
            0 => "no backups".to_owned(),
            _ => table(
                &["TAKEN", "CLUSTER", "BYTES", "VERIFIED", "URL"],
                &backups.iter().map(row).collect::<Vec<_>>(),
            ),
        }
    })
}

fn to_json(StoredBackup { url, cluster, taken_at_ms, size, verified }: &StoredBackup) -> Value {
    json!({ "url": url, "cluster": cluster, "taken_at_ms": taken_at_ms, "size": size, "verified": verified })
}
