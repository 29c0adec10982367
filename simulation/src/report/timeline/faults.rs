//! The timeline's fault section: a bar per planned fault, and tick marks for their consequences.

use std::collections::BTreeMap;

use kontiki_checks::history::Ms;

use super::Canvas;
use super::style::color;
use crate::report::describe::{time, truncate};
use crate::report::trace::{Event, Fnv, TimedEvent};
use crate::report::{PlannedFault, RunResult};

/// Height of a row and of a bar, in pixels.
const ROW_HEIGHT: f64 = 15.0;
const BAR_HEIGHT: f64 = 12.0;
/// Approximate width of a character, in pixels.
const CHAR_WIDTH: f64 = 6.2;
/// Maximum number of tick marks on the timeline; more would be indistinguishable and bloat the
/// page.
const TICKS_MAX: usize = 1_500;

pub(super) fn draw(canvas: &mut Canvas, finished: &RunResult, shown: &[TimedEvent]) {
    canvas.heading("faults");
    let times = FaultTimes::of(shown);
    // For each row of fault bars, the x coordinate at which its free space begins.
    let mut rows: Vec<f64> = Vec::new();
    let mut faults: Vec<(Ms, Ms, &PlannedFault)> = finished
        .plan
        .faults
        .iter()
        .map(|fault| {
            let (from, until) = times.actual_span(fault);
            (from, until, fault)
        })
        .collect();
    faults.sort_by_key(|(from, _, fault)| (*from, fault.number));
    for (from, until, fault) in faults {
        let label = format!("#{} {}", fault.number, fault.name);
        let x = canvas.scale.x(from);
        let width = (canvas.scale.x(until) - x).max(3.0);
        #[expect(clippy::cast_precision_loss, reason = "the label is short")]
        let total_width = width + 8.0 + label.len() as f64 * CHAR_WIDTH;
        let row = rows.iter().position(|free| *free <= x).unwrap_or_else(|| {
            rows.push(0.0);
            rows.len() - 1
        });
        rows[row] = x + total_width;
        #[expect(clippy::cast_precision_loss, reason = "the row count is small")]
        let y = canvas.y + row as f64 * ROW_HEIGHT;
        let is_skipped = times.was_skipped(fault);
        let class = if is_skipped { "fault left-out" } else { "fault" };
        let mut hash = Fnv::default();
        hash.add(fault.name.as_bytes());
        let detail = truncate(&fault.detail, 200);
        let title = format!("{label}, {} .. {}: {detail}", time(from), time(until));
        canvas.plot.filled_rect(class, (x, y, width, BAR_HEIGHT), &color(hash.0 % 360), &title);
        canvas.plot.text("note", x + width + 3.0, y + 10.0, &label);
    }
    #[expect(clippy::cast_precision_loss, reason = "the row count is small")]
    let height = rows.len().max(1) as f64 * ROW_HEIGHT;
    canvas.y += height;
    draw_ticks(canvas, shown);
}

/// Draws a tick mark for each unplanned fault event, such as a node start or a repair.
fn draw_ticks(canvas: &mut Canvas, shown: &[TimedEvent]) {
    canvas.label("consequences");
    let ticks = shown.iter().filter_map(|timed| match &timed.event {
        Event::Fault { number: None, name, detail } => Some((timed.at, name, detail)),
        Event::Fault { number: Some(_), .. }
        | Event::Message { .. }
        | Event::Probe(_)
        | Event::Invoke { .. }
        | Event::Return { .. }
        | Event::Log { .. } => None,
    });
    for (at, name, detail) in ticks.take(TICKS_MAX) {
        let x = canvas.scale.x(at);
        let title = format!("{} {name}: {}", time(at), truncate(detail, 200));
        canvas.plot.rect("tick", (x, canvas.y, 2.0, BAR_HEIGHT), &title);
    }
    canvas.y += ROW_HEIGHT;
}

/// The actual start and end times of injected faults, which may be later than planned.
struct FaultTimes<'a>(BTreeMap<usize, Vec<(Ms, &'a str)>>);

impl<'a> FaultTimes<'a> {
    fn of(shown: &'a [TimedEvent]) -> Self {
        let mut times: BTreeMap<usize, Vec<(Ms, &str)>> = BTreeMap::new();
        for timed in shown {
            if let Event::Fault { number: Some(number), name, .. } = &timed.event {
                times.entry(*number).or_default().push((timed.at, name));
            }
        }
        Self(times)
    }

    fn first_event(&self, fault: &PlannedFault, is_match: impl Fn(&str) -> bool) -> Option<Ms> {
        let events = self.0.get(&fault.number)?;
        events.iter().find(|(_, name)| is_match(name)).map(|(at, _)| *at)
    }

    fn actual_span(&self, fault: &PlannedFault) -> (Ms, Ms) {
        let from = self.first_event(fault, |name| name == fault.name).unwrap_or(fault.at);
        let over = format!("{} over", fault.name);
        let until = self.first_event(fault, |name| name == over).unwrap_or(fault.until);
        (from, until.max(from))
    }

    /// Whether the fault was skipped because it could not start within its planned period.
    fn was_skipped(&self, fault: &PlannedFault) -> bool {
        let left_out = self.first_event(fault, |name| name.ends_with("left out")).is_some();
        left_out && self.first_event(fault, |name| name == fault.name).is_none()
    }
}
