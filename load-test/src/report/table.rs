//! Tables with figures as rows and brokers as columns. Each value is followed by its ratio to the first broker's.

use std::{collections::BTreeMap, fmt::Write as _};

use bench_report::number::{measured, ratio};

use super::{
    Spread,
    chart::colour,
    compare::{Broker, Comparison},
    text::escape,
};
use crate::outcome::Figure;

pub(super) fn table(comparison: &Comparison<'_>) -> String {
    let brokers = &comparison.brokers;
    let mut rows = String::new();
    for figure in figures(brokers) {
        let values: Vec<_> = brokers.iter().map(|broker| broker.figure(&figure.name)).collect();
        rows.push_str(&row(&escape(&figure.name), &figure.unit, &values));
    }
    framed(brokers.iter().map(|broker| (broker.colour, broker.name)), &rows)
}

/// Formats a table of the first figure of each comparison. `titles` holds each title and its section's anchor.
pub(super) fn overview(comparisons: &[Comparison<'_>], titles: &[(String, String)]) -> String {
    let brokers: BTreeMap<usize, &str> =
        comparisons.iter().flat_map(|one| &one.brokers).map(|broker| (broker.colour, broker.name)).collect();
    let mut rows = String::new();
    for (comparison, (title, address)) in comparisons.iter().zip(titles) {
        let Some(figure) = figures(&comparison.brokers).first().copied() else { continue };
        let value = |colour: &usize| {
            let broker = comparison.brokers.iter().find(|broker| broker.colour == *colour)?;
            broker.figure(&figure.name)
        };
        let name =
            format!("<a href=\"#{address}\">{}</a><small>{}</small>", escape(title), escape(&figure.name));
        rows.push_str(&row(&name, &figure.unit, &brokers.keys().map(value).collect::<Vec<_>>()));
    }
    framed(brokers.into_iter(), &rows)
}

/// Returns the first figure of each name, in the order of the runs.
fn figures<'a>(brokers: &[Broker<'a>]) -> Vec<&'a Figure> {
    let mut figures: Vec<&Figure> = Vec::new();
    for figure in brokers.iter().flat_map(|broker| broker.runs.iter().copied()).flat_map(|run| &run.figures) {
        if figures.iter().all(|known| known.name != figure.name) {
            figures.push(figure);
        }
    }
    figures
}

/// Wraps `rows` in a table whose header names the brokers.
fn framed<'a>(brokers: impl Iterator<Item = (usize, &'a str)>, rows: &str) -> String {
    let mut head = String::new();
    for (number, name) in brokers {
        let colour = colour(number);
        let name = escape(name);
        let _ = write!(head, "<th scope=\"col\"><span class=\"key {colour}\">{name}</span></th>");
    }
    format!(
        "<div class=\"scroll\"><table>\n<thead><tr><td></td>{head}</tr></thead>\n\
         <tbody>\n{rows}</tbody>\n</table></div>\n"
    )
}

/// `name` is HTML.
fn row(name: &str, unit: &str, values: &[Option<Spread>]) -> String {
    let first = values.first().copied().flatten().map(|spread| spread.median).filter(|first| *first > 0.0);
    let mut html = format!("<tr><th scope=\"row\">{name}</th>");
    for (column, value) in values.iter().enumerate() {
        let Some(spread) = value else {
            html.push_str("<td>–</td>");
            continue;
        };
        let _ = write!(html, "<td>{}", escape(&measured(spread.median, unit)));
        if let Some(first) = first.filter(|_| column > 0) {
            let _ = write!(html, " <span class=\"ratio\">{}</span>", ratio(spread.median / first));
        }
        if spread.lowest < spread.highest {
            let lowest = measured(spread.lowest, unit);
            let highest = measured(spread.highest, unit);
            let _ = write!(html, "<small>{} to {}</small>", escape(&lowest), escape(&highest));
        }
        html.push_str("</td>");
    }
    html.push_str("</tr>\n");
    html
}
