//! Parses terminals from CSV with a header. The separator is detected, and a cell cannot span lines.

use cluster_grpc::admin::NewTerminal;
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

const ID: &str = "id";
const ALIAS: &str = "alias";

/// The columns that the header names.
pub(super) struct Columns {
    reader: Reader,
    /// [`ID`], [`ALIAS`], or the key of a tag; empty where there is none.
    names: Vec<String>,
}

impl Columns {
    /// Parses a header. Returns `None` if no column is called `id`, with any separator. A `named` separator is tried
    /// first.
    pub(super) fn of_header(line: &str, named: Option<u8>) -> Result<Option<Self>, String> {
        for separator in named.into_iter().chain(*b",;\t|") {
            let mut reader = ReaderBuilder::new().delimiter(separator).build();
            let mut names: Vec<_> =
                cells(&mut reader, line).unwrap_or_default().iter().map(|cell| name(cell)).collect();
            if !names.iter().any(|name| name == ID) {
                continue;
            }
            while names.pop_if(|name| name.is_empty()).is_some() {}
            let mut sorted: Vec<_> = names.iter().filter(|name| !name.is_empty()).collect();
            sorted.sort();
            return match sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                Some(twice) => Err(format!("two columns are called {:?}: rename one", twice[0])),
                None => Ok(Some(Self { reader, names })),
            };
        }
        Ok(None)
    }

    /// Parses a row. Returns `None` if it is empty or repeats the header, as in concatenated files. Empty cells are
    /// ignored.
    pub(super) fn row(&mut self, line: &str) -> Result<Option<NewTerminal>, String> {
        let cells = cells(&mut self.reader, line)
            .map_err(|why| format!("{why}; a cell cannot span several lines"))?;
        if cells.iter().all(String::is_empty) {
            return Ok(None);
        }
        if cells.len() < self.names.len() {
            return Err(format!(
                "the row has {} of the {} columns of the header: complete or remove it",
                cells.len(),
                self.names.len()
            ));
        }
        if cells.iter().zip(&self.names).all(|(cell, header)| name(cell) == *header) {
            return Ok(None);
        }
        let mut terminal = NewTerminal::default();
        for (column, cell) in cells.into_iter().enumerate().filter(|(_, cell)| !cell.is_empty()) {
            match self.names.get(column).map_or("", String::as_str) {
                "" => {
                    return Err(format!(
                        "column {} has no name in the header: name it, or quote the cell that contains the separator",
                        column + 1
                    ));
                }
                ID => terminal.id = cell,
                ALIAS => terminal.alias = Some(cell),
                key if key.eq_ignore_ascii_case("tags") && cell.contains('=') => {
                    return Err(format!(
                        "the column {key:?} would be one tag: give each tag a column of its own"
                    ));
                }
                key => drop(terminal.tags.insert(key.to_owned(), cell)),
            }
        }
        Ok(Some(terminal))
    }
}

fn name(cell: &str) -> String {
    [ID, ALIAS].into_iter().find(|name| cell.eq_ignore_ascii_case(name)).unwrap_or(cell).to_owned()
}

/// Splits a line into trimmed cells. An error names the column whose quote is not closed.
pub(super) fn cells(reader: &mut Reader, line: &str) -> Result<Vec<String>, String> {
    if line.trim().is_empty() {
        return Ok(Vec::new());
    }
    reader.reset();
    let line = format!("{line}\n");
    let mut rest = line.as_str();
    let mut cell = vec![0; line.len()];
    let mut cells = Vec::new();
    loop {
        // Recognise a quote after leading spaces too.
        rest = rest.trim_start_matches(' ');
        let (ReadFieldResult::Field { record_end }, used, len) =
            reader.read_field(rest.as_bytes(), &mut cell)
        else {
            return Err(format!("a quote is not closed in column {}", cells.len() + 1));
        };
        cells.push(String::from_utf8_lossy(&cell[..len]).trim().to_owned());
        if record_end {
            return Ok(cells);
        }
        rest = rest.get(used..).unwrap_or_default();
    }
}
