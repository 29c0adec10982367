//! Renders a run as a self-contained HTML timeline. Time runs left to right, with one lane for
//! faults, one per node and one per client.
//!
//! `svg` writes shapes, `scale` maps times to coordinates, and `style` contains the CSS.

mod clients;
mod faults;
mod nodes;
mod scale;
mod style;
mod svg;

use std::fmt::Write as _;

use self::scale::Scale;
use self::svg::{Svg, escape};
use super::describe::{time, truncate};
use super::outcome::RunResult;
use crate::report::trace::TimedEvent;

/// Maximum characters shown of a violation or panic message.
const MESSAGE_CHARS_MAX: usize = 4_000;

/// The timeline being drawn: a fixed column of row names, and a plot that scrolls horizontally.
struct Canvas {
    labels: Svg,
    plot: Svg,
    scale: Scale,
    /// The top of the timeline's next row, in pixels.
    y: f64,
}

impl Canvas {
    /// Draws a section heading below a horizontal rule.
    fn heading(&mut self, text: &str) {
        self.y += 8.0;
        self.plot.line("rule", (0.0, self.y), (self.scale.width(), self.y));
        self.labels.text("heading", 4.0, self.y + 14.0, text);
        self.y += 20.0;
    }

    /// Draws the name of the timeline's current row.
    fn label(&mut self, text: &str) {
        self.labels.text("label", 4.0, self.y + 10.0, text);
    }
}

/// Renders the HTML page of a run. `replay` is the command that reproduces the run.
pub fn page(finished: &RunResult, shown: &[TimedEvent], replay: &str) -> String {
    let last = shown.last().map_or(0, |timed| timed.at);
    let faults = finished.plan.faults.iter().map(|fault| fault.until.min(last.max(fault.at)));
    let end = faults.max().unwrap_or_default().max(last).max(finished.simulated_ms).max(1);
    let mut canvas =
        Canvas { labels: Svg::default(), plot: Svg::default(), scale: Scale::new(end), y: 24.0 };
    faults::draw(&mut canvas, finished, shown);
    nodes::draw(&mut canvas, finished, shown);
    clients::draw(&mut canvas, shown);
    let height = canvas.y + 16.0;
    canvas.scale.draw_axis(&mut canvas.plot, height);
    if let Some(violation) = &finished.violation
        && let Some(at) = violation.at
    {
        let x = canvas.scale.x(at);
        let title = format!("{}: {}", violation.check, truncate(&violation.text, 400));
        canvas.plot.rect("violation", (x - 1.0, 0.0, 2.0, height), &title);
        canvas.plot.text("violation-label", x + 4.0, height - 4.0, &violation.check);
    }
    let labels = canvas.labels.finish(scale::LABELS_WIDTH, height);
    let plot = canvas.plot.finish(canvas.scale.width(), height);
    let head = head(finished, replay);
    let (title, style) = (title(finished), style::STYLE);
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <title>{title}</title>\n<style>{style}</style>\n</head>\n<body>\n{head}\
         <div class=\"scroll\">\n<div class=\"labels\">{labels}</div>\n\
         <div class=\"plot\">{plot}</div>\n</div>\n</body>\n</html>\n"
    )
}

fn title(finished: &RunResult) -> String {
    escape(&format!("Kontiki simulation: seed {}, profile {}", finished.seed, finished.profile))
}

fn head(finished: &RunResult, replay: &str) -> String {
    let mut head = format!("<h1>{}</h1>\n<p>", title(finished));
    let plan = &finished.plan;
    let _ = write!(
        head,
        "{} nodes, {} clients, {} faults, {} simulated, {} events",
        plan.nodes,
        plan.clients,
        plan.faults.len(),
        time(finished.simulated_ms),
        finished.events
    );
    if let Some(mutant) = &finished.mutant {
        let _ = write!(head, ", with mutant {}", escape(mutant));
    }
    head.push_str("</p>\n");
    let result = match (&finished.violation, &finished.died) {
        (Some(violation), _) => {
            let at = violation.at.map(|at| format!(" at {}", time(at))).unwrap_or_default();
            Some(format!("{}{at}\n{}", violation.check, violation.text))
        }
        (None, Some(died)) => Some(died.clone()),
        (None, None) => None,
    };
    match result {
        Some(text) => {
            let text = escape(&text.chars().take(MESSAGE_CHARS_MAX).collect::<String>());
            let _ = writeln!(head, "<pre class=\"failed\">FAILED: {text}</pre>");
        }
        None => head.push_str("<p class=\"passed\">passed</p>\n"),
    }
    let _ = writeln!(head, "<pre>{}</pre>", escape(replay));
    head.push_str(style::LEGEND);
    head
}

#[cfg(test)]
mod tests;
