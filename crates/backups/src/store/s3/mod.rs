//! Stores backups in an S3 bucket.
//!
//! Each bucket has a runtime on the caller's thread, so signing and TLS get the caller's priority.

mod access;
mod connector;
mod errors;

use std::{
    io::{self, Read, Write},
    mem,
    rc::Rc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream::BoxStream};
use object_store::{
    BackoffConfig, ObjectStoreExt as _, RetryConfig,
    aws::AmazonS3,
    list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore as _},
    multipart::{MultipartStore as _, PartId},
    path::Path,
};
use tokio::{
    runtime::{Builder, Runtime},
    time::sleep,
};

use self::connector::Connector;
use super::{Download, FILES_MAX, Store, Upload, too_many_files};
use crate::{
    name::PREFIX,
    settings::S3Options,
    stop::{Stop, stopped},
};

/// One part is held in memory. S3 allows 10,000 parts, and some servers require them to have one size.
const PART_LEN: usize = 16 * 1024 * 1024;
const PAGE_LEN: usize = 1_000;
/// The time for a small request with its retries, and for the next bytes of a download.
const SMALL_WITHIN: Duration = Duration::from_secs(20);
/// The same for sending a part, and for assembling all parts.
const LARGE_WITHIN: Duration = Duration::from_secs(300);
/// The time for a request after the stop was requested, so that an upload can still be aborted.
const STOPPED_WITHIN: Duration = Duration::from_secs(1);
const RETRIES: usize = 3;

pub(super) struct Bucket {
    s3: AmazonS3,
    prefix: String,
    driver: Rc<Driver>,
}

impl Bucket {
    pub(super) fn open(bucket: &str, prefix: &str, options: &S3Options, stop: Stop) -> io::Result<Self> {
        let variable = |name: &str| std::env::var(name).ok();
        let backoff = BackoffConfig { init_backoff: Duration::from_millis(200), ..BackoffConfig::default() };
        let mut builder = access::builder(options, &variable).map_err(io::Error::other)?;
        if options.checksums {
            builder = builder.with_checksum_algorithm(object_store::aws::Checksum::SHA256);
        }
        let s3 = builder
            .with_bucket_name(bucket)
            .with_http_connector(Connector::new(options.ca.as_ref())?)
            .with_retry(RetryConfig { backoff, max_retries: RETRIES, retry_timeout: LARGE_WITHIN })
            // Not every server has it.
            .with_disable_bulk_delete(true)
            .build()
            .map_err(|error| errors::explain("use the bucket", &error))?;
        let runtime = Some(Builder::new_current_thread().enable_all().build()?);
        Ok(Self { s3, prefix: prefix.to_owned(), driver: Rc::new(Driver { runtime, stop }) })
    }

    fn key(&self, file: &str) -> io::Result<Path> {
        Path::parse(format!("{}{file}", self.prefix)).map_err(io::Error::other)
    }

    fn page(&self, page_token: Option<String>, len: usize) -> io::Result<PaginatedListResult> {
        let delimiter = Some("/".into());
        let options =
            PaginatedListOptions { delimiter, max_keys: Some(len), page_token, ..Default::default() };
        let prefix = format!("{}{PREFIX}", self.prefix);
        self.driver.run("list the bucket", SMALL_WITHIN, self.s3.list_paginated(Some(&prefix), options))
    }
}

impl Store for Bucket {
    fn probe(&self) -> io::Result<()> {
        self.page(None, 1).map(drop)
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let (mut files, mut token) = (Vec::new(), None);
        for _ in 0..FILES_MAX / PAGE_LEN {
            let page = self.page(token, PAGE_LEN)?;
            let objects = page.result.objects.iter().take(PAGE_LEN);
            files.extend(objects.filter_map(|it| Some((it.location.filename()?.to_owned(), it.size))));
            token = page.page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(files);
            }
        }
        Err(too_many_files())
    }

    fn read(&self, file: &str) -> io::Result<Download> {
        let object = self.driver.run("read from the bucket", SMALL_WITHIN, self.s3.get(&self.key(file)?))?;
        let len = object.meta.size;
        let body = Body { chunks: object.into_stream(), chunk: Bytes::new(), driver: self.driver.clone() };
        Ok((Box::new(body), len))
    }

    fn put(&self, file: &str, content: &[u8]) -> io::Result<()> {
        let key = self.key(file)?;
        self.driver
            .run("write to the bucket", SMALL_WITHIN, self.s3.put(&key, content.to_vec().into()))
            .map(drop)
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        let key = self.key(file)?;
        self.driver.run("delete from the bucket", SMALL_WITHIN, unless_missing(self.s3.delete(&key)))
    }

    fn begin(&self, file: &str) -> io::Result<(Box<dyn Upload + '_>, String)> {
        let key = self.key(file)?;
        let id = self.driver.run("begin an upload", SMALL_WITHIN, self.s3.create_multipart(&key))?;
        Ok((
            Box::new(Multipart { bucket: self, key, id: id.clone(), part: Vec::new(), sent: Vec::new() }),
            id,
        ))
    }

    fn abort(&self, file: &str, id: &str) -> io::Result<()> {
        let (key, id) = (self.key(file)?, id.to_owned());
        // The files may have been copied from a directory, whose uploads have no id.
        if id.is_empty() {
            return Ok(());
        }
        self.driver.run("abort an upload", SMALL_WITHIN, unless_missing(self.s3.abort_multipart(&key, &id)))
    }
}

async fn unless_missing(removal: impl Future<Output = object_store::Result<()>>) -> object_store::Result<()> {
    match removal.await {
        Err(object_store::Error::NotFound { .. }) => Ok(()),
        other => other,
    }
}

/// Runs requests to their end.
struct Driver {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    stop: Stop,
}

impl Driver {
    fn run<T>(
        &self,
        action: &str,
        within: Duration,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        let given_up = async {
            self.stop.requested().await;
            sleep(STOPPED_WITHIN).await;
        };
        self.runtime.as_ref().ok_or_else(stopped)?.block_on(async {
            tokio::select! {
                done = request => done.map_err(|error| errors::explain(action, &error)),
                () = sleep(within) => {
                    Err(io::Error::other(format!("cannot {action}: no response within {} s", within.as_secs())))
                }
                () = given_up => Err(stopped()),
            }
        })
    }
}

impl Drop for Driver {
    /// Does not wait for a name lookup that hangs.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

struct Body {
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
    driver: Rc<Driver>,
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let next = async { self.chunks.next().await.transpose() };
            let Some(chunk) = self.driver.run("read from the bucket", SMALL_WITHIN, next)? else {
                // A stream must not be polled after its end.
                self.chunks = futures_util::stream::empty().boxed();
                return Ok(0);
            };
            self.chunk = chunk;
        }
        let taken = self.chunk.split_to(self.chunk.len().min(buffer.len()));
        buffer[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }
}

struct Multipart<'a> {
    bucket: &'a Bucket,
    key: Path,
    id: String,
    part: Vec<u8>,
    sent: Vec<PartId>,
}

impl Multipart<'_> {
    fn send_part(&mut self) -> io::Result<()> {
        let content = mem::take(&mut self.part).into();
        let request = self.bucket.s3.put_part(&self.key, &self.id, self.sent.len(), content);
        let part = self.bucket.driver.run("upload a part", LARGE_WITHIN, request)?;
        self.sent.push(part);
        Ok(())
    }
}

impl Write for Multipart<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_LEN {
            self.send_part()?;
        }
        let room = PART_LEN - self.part.len();
        self.part.reserve_exact(room);
        let len = bytes.len().min(room);
        self.part.extend_from_slice(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Multipart<'_> {
    fn finish(&mut self) -> io::Result<()> {
        self.send_part()?;
        let request = self.bucket.s3.complete_multipart(&self.key, &self.id, mem::take(&mut self.sent));
        self.bucket.driver.run("finish an upload", LARGE_WITHIN, request).map(drop)
    }
}
