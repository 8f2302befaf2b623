//! A plot of lines, drawn as SVG.

use std::fmt::Write as _;

use super::{axis::Axis, text::escape};

/// The size of the drawing in SVG units, which are about a pixel each.
const WIDTH: f64 = 480.0;
const HEIGHT: f64 = 260.0;
/// The margins around the plot, which hold the labels.
const LEFT: f64 = 62.0;
const RIGHT: f64 = 28.0;
const TOP: f64 = 10.0;
const BOTTOM: f64 = 44.0;

/// The number of colours in the style sheet. Further lines reuse them with dashes.
const COLOURS: usize = 8;

#[derive(Debug)]
pub(super) struct Chart<'a> {
    pub(super) title: &'a str,
    /// The label of the horizontal axis.
    pub(super) below: &'a str,
    pub(super) x: Axis,
    pub(super) y: Axis,
    pub(super) lines: Vec<Line<'a>>,
}

#[derive(Debug)]
pub(super) struct Line<'a> {
    pub(super) name: &'a str,
    pub(super) colour: usize,
    pub(super) points: Vec<(f64, f64)>,
    /// The points that get a dot, each with its tooltip.
    pub(super) dots: Vec<(f64, f64, String)>,
}

impl Chart<'_> {
    /// Returns an HTML `figure` with the title, the legend and the plot.
    pub(super) fn figure(&self) -> String {
        let title = escape(self.title);
        let mut html = format!("<figure>\n<figcaption><strong>{title}</strong>");
        for line in &self.lines {
            let _ = write!(html, " <span class=\"key {}\">{}</span>", colour(line.colour), escape(line.name));
        }
        let _ = writeln!(
            html,
            "</figcaption>\n<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{title}\">"
        );
        self.draw_axes(&mut html);
        for line in &self.lines {
            self.draw(line, &mut html);
        }
        html.push_str("</svg>\n</figure>\n");
        html
    }

    fn draw_axes(&self, svg: &mut String) {
        let _ = writeln!(svg, "<path class=\"tick\" d=\"M{LEFT},{}H{}\"/>", HEIGHT - BOTTOM, WIDTH - RIGHT);
        for (place, name) in &self.y.ticks {
            let y = down(*place);
            let end = WIDTH - RIGHT;
            let _ = writeln!(
                svg,
                "<path class=\"grid\" d=\"M{LEFT},{y:.1}H{end}\"/>\
                 <text class=\"y\" x=\"{:.1}\" y=\"{:.1}\">{name}</text>",
                LEFT - 8.0,
                y + 4.0
            );
        }
        for (place, name) in &self.x.ticks {
            let x = across(*place);
            let end = HEIGHT - BOTTOM;
            let _ = writeln!(
                svg,
                "<path class=\"tick\" d=\"M{x:.1},{end}v5\"/><text x=\"{x:.1}\" y=\"{:.1}\">{name}</text>",
                end + 18.0
            );
        }
        let middle = f64::midpoint(LEFT, WIDTH - RIGHT);
        let _ = writeln!(svg, "<text x=\"{middle}\" y=\"{:.1}\">{}</text>", HEIGHT - 6.0, escape(self.below));
    }

    fn draw(&self, line: &Line<'_>, svg: &mut String) {
        let at = |x, y| (across(self.x.place(x)), down(self.y.place(y)));
        let _ = write!(svg, "<g class=\"{}\"><path class=\"line\" d=\"", colour(line.colour));
        for (index, (x, y)) in line.points.iter().enumerate() {
            let (x, y) = at(*x, *y);
            let _ = write!(svg, "{}{x:.1},{y:.1}", if index == 0 { 'M' } else { 'L' });
        }
        svg.push_str("\"/>");
        for (x, y, text) in &line.dots {
            let (x, y) = at(*x, *y);
            let text = escape(text);
            let _ =
                write!(svg, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3.5\"><title>{text}</title></circle>");
        }
        svg.push_str("</g>\n");
    }
}

fn across(place: f64) -> f64 {
    LEFT + place * (WIDTH - LEFT - RIGHT)
}

fn down(place: f64) -> f64 {
    HEIGHT - BOTTOM - place * (HEIGHT - BOTTOM - TOP)
}

/// Returns the CSS classes for the broker with this number.
pub(super) fn colour(number: usize) -> String {
    let dashes = if number < COLOURS { "" } else { " dashes" };
    format!("c{}{dashes}", number % COLOURS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_drawn_between_the_corners_of_the_plot() {
        let line = Line {
            name: "a",
            colour: 9,
            points: vec![(0.0, 0.0), (10.0, 100.0)],
            dots: vec![(10.0, 0.0, "the <end>".into())],
        };
        let chart = Chart {
            title: "Growth",
            below: "seconds",
            x: Axis::seconds(10.0),
            y: Axis::amounts(100.0, 0.0),
            lines: vec![line],
        };
        let html = chart.figure();
        assert!(html.contains("class=\"line\" d=\"M62.0,216.0L452.0,10.0\""), "{html}");
        assert!(html.contains("<title>the &lt;end&gt;</title>"), "{html}");
        assert!(html.contains("<span class=\"key c1 dashes\">a</span>"), "{html}");
    }
}
