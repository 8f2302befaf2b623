//! Reads the devices of another push service, one at a time: OneSignal's export, a plain table, or Carillon's own export.
//!
//! - `columns`: what each column of a table means.
//! - `row`: turns the cells of a row into a device.
//! - `record`: a device in JSON.

mod columns;
mod record;
mod row;
#[cfg(test)]
mod tests;

use std::{fmt, io::Read};

use carillon_text::{Lines, Record, Records};
use clap::ValueEnum;
use cluster_grpc::admin;
use serde::{Deserialize, Serialize};

use self::columns::Columns;
pub(in crate::cli) use self::{
    columns::{Role, looks_like},
    record::DeviceRecord,
};
use super::{csv, files};

const LINE_LEN_MAX: usize = 1024 * 1024;
/// A quoted cell may contain line breaks, but a quote that is never closed must not swallow the file.
const LINES_PER_ROW_MAX: usize = 32;

/// The lines with one cell that may precede the header.
const TITLES_MAX: usize = 4;

/// What the report calls the devices that are `unreachable`.
pub(in crate::cli) const UNREACHABLE: &str = "devices that are uninstalled or have no permission to notify";

/// What shows the notifications of an app that has no Carillon library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(in crate::cli) enum Sdk {
    /// The operating system, Firebase's SDK or the site's own service worker shows notifications
    Platform,
    /// OneSignal's SDK shows notifications
    Onesignal,
}

impl Sdk {
    pub(in crate::cli) fn to_proto(sdk: Option<Self>) -> i32 {
        i32::from(match sdk {
            None => admin::NativeApp::Unspecified,
            Some(Self::Platform) => admin::NativeApp::Platform,
            Some(Self::Onesignal) => admin::NativeApp::Onesignal,
        })
    }

    pub(in crate::cli) fn of_proto(number: i32) -> Option<Self> {
        [Self::Platform, Self::Onesignal].into_iter().find(|sdk| Self::to_proto(Some(*sdk)) == number)
    }
}

/// How a table is read.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Options {
    /// `None` means OneSignal's for its export, and otherwise the platform.
    pub sdk: Option<Sdk>,
    /// The names of columns that are not read.
    pub ignored: Vec<String>,
    /// The keys of further tags that stay on the device, or `all`.
    pub device_tags: Vec<String>,
}

/// What a row of the file holds.
#[derive(Debug)]
pub(in crate::cli) struct Row {
    /// The line on which the row begins.
    pub line: usize,
    pub content: Content,
    /// If the row still has a device, that lacks the values of these cells.
    pub faults: Vec<Fault>,
    /// The ids and tokens for which a faulty row may hold an opt-out that cannot be saved.
    pub in_doubt: Vec<String>,
}

#[derive(Debug)]
pub(in crate::cli) enum Content {
    Device(Box<admin::Device>),
    /// The row is valid, but Carillon cannot reach such a device. The text names the kind, in the plural.
    LeftOut(&'static str),
    /// The id, the user, the address or the opt-out is faulty, and no opt-out can be saved.
    Unreadable,
}

/// What is wrong with a cell or a row. It never quotes an address or a key.
#[derive(Debug)]
pub(in crate::cli) struct Fault {
    /// The column's number, from 1, and its name.
    column: Option<(usize, String)>,
    why: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.column {
            Some((number, name)) => write!(f, ", column {number} ({name}): {}", self.why),
            None => write!(f, ": {}", self.why),
        }
    }
}

/// An iterator over the rows of a file. An error ends it.
pub(in crate::cli) struct Devices<'a> {
    records: Records<'a>,
    /// `None` for JSON.
    columns: Option<Box<Columns>>,
    /// The first JSON object, with its line.
    first: Option<(usize, String)>,
}

impl<'a> Devices<'a> {
    /// Returns `None` if the text does not begin like a file of devices.
    pub(in crate::cli) fn open(
        source: impl Read + Send + 'a,
        options: &Options,
    ) -> Result<Option<Self>, String> {
        let Ok(lines) = Lines::new(source, LINE_LEN_MAX) else { return Ok(None) };
        let (mut records, mut separator, mut titles) = (Records::new(lines), None, 0);
        while let Some(Ok((line, record))) = records.next() {
            let text = match record {
                Record::Object(json) => {
                    let is_device = DeviceRecord::begins_file(&json);
                    return Ok(is_device.then_some(Self {
                        records,
                        columns: None,
                        first: Some((line, json)),
                    }));
                }
                Record::Line(text) => text,
            };
            // Excel reads the separator from such a line.
            if let Some(named) = text.trim_end().strip_prefix("sep=").filter(|rest| rest.len() <= 1) {
                separator = named.bytes().next();
            } else if !text.trim_matches([',', ';']).is_empty() {
                // The comments of a broker's file may have any words.
                if titles > 0 && text.starts_with(['#', '%']) {
                    break;
                }
                let columns = Columns::of_header(&text, separator, options)
                    .map_err(|why| format!("line {line}: {why}"))?;
                let is_title = !text.trim_end_matches([',', ';', '\t']).contains([',', ';', '\t', '|']);
                if columns.is_none() && is_title && titles < TITLES_MAX {
                    titles += 1;
                    continue;
                }
                return Ok(columns.map(|columns| Self {
                    records,
                    columns: Some(Box::new(columns)),
                    first: None,
                }));
            }
        }
        Ok(None)
    }

    /// Returns sentences that say what becomes of the columns.
    pub(in crate::cli) fn notes(&self) -> Vec<String> {
        self.columns.as_ref().map(|columns| columns.notes()).unwrap_or_default()
    }

    fn next_object(&mut self) -> Option<Result<Row, String>> {
        let first = self.first.take().map(|(line, json)| Ok((line, Record::Object(json))));
        let (line, record) = match first.or_else(|| self.records.next())? {
            Ok(found) => found,
            Err(error) => return Some(Err(error.to_string())),
        };
        let unreadable = |why, in_doubt| Row::unreadable(line, Fault { column: None, why }, in_doubt);
        Some(Ok(match record {
            Record::Object(json) => {
                match files::json::<DeviceRecord>(&json).and_then(DeviceRecord::checked) {
                    Ok(device) => {
                        let content = Content::Device(Box::new(device));
                        Row { line, content, faults: Vec::new(), in_doubt: Vec::new() }
                    }
                    Err(why) => unreadable(why, DeviceRecord::in_doubt(&json)),
                }
            }
            Record::Line(text) => {
                unreadable("expected a JSON object".to_owned(), DeviceRecord::in_doubt(&text))
            }
        }))
    }
}

impl Row {
    fn unreadable(line: usize, fault: Fault, in_doubt: Vec<String>) -> Self {
        Self { line, content: Content::Unreadable, faults: vec![fault], in_doubt }
    }
}

impl Iterator for Devices<'_> {
    type Item = Result<Row, String>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(columns) = &mut self.columns else { return self.next_object() };
        loop {
            match next_cells(&mut self.records, &mut columns.reader).transpose()? {
                Err(why) => return Some(Err(why)),
                // Concatenated files repeat their header.
                Ok((_, cells)) if cells.iter().all(String::is_empty) || columns.is_header(&cells) => {}
                Ok((line, cells)) => return Some(Ok(row::read(columns, line, cells))),
            }
        }
    }
}

/// Returns the cells of the next row, and the line on which it begins.
fn next_cells(
    records: &mut Records<'_>,
    reader: &mut csv_core::Reader,
) -> Result<Option<(usize, Vec<String>)>, String> {
    let mut next = || records.next_line().transpose().map_err(|error| error.to_string());
    let Some((line, mut text)) = next()? else { return Ok(None) };
    let mut cells = csv::cells(reader, &text);
    for _ in 1..LINES_PER_ROW_MAX {
        if cells.is_ok() {
            break;
        }
        let Some((_, more)) = next()? else { break };
        text.extend(["\n", &more]);
        cells = csv::cells(reader, &text);
    }
    cells
        .map(|cells| Some((line, cells)))
        .map_err(|why| format!("line {line}: {why}, or the file is truncated"))
}
