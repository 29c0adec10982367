//! Draws each client's operations in the timeline: one bar per operation or, if there are too many,
//! one stacked bar per time bucket.

use std::collections::BTreeMap;

use kontiki_checks::history::{Call, ClientId, Ms, OpId, Outcome};

use super::Canvas;
use crate::report::describe::{self, time, truncate};
use crate::report::trace::{Event, TimedEvent};

/// The timeline draws one bar per operation only up to this many operations.
pub(super) const SINGLE_MAX: usize = 4_000;
/// Maximum number of bars when operations are aggregated.
const BARS_MAX: usize = 8_000;
/// Height in pixels of one row of operations in the timeline.
const ROW_HEIGHT: f64 = 7.0;
const ROWS_MAX: usize = 4;
/// Height in pixels of one client's area in the timeline, when its operations are summarized as
/// stacked bars.
const STACK_HEIGHT: f64 = 22.0;
/// Maximum characters in an operation's tooltip.
const TOOLTIP_CHARS_MAX: usize = 130;

/// The outcomes of an operation, from best to worst. The names are CSS classes.
const OUTCOMES: [&str; 4] = ["ok", "refused", "unknown", "unfinished"];

/// An operation to draw.
struct OpSpan<'a> {
    op: OpId,
    call: &'a Call,
    from: Ms,
    returned: Option<(Ms, &'a Outcome)>,
}

impl OpSpan<'_> {
    /// Returns the index of the operation's outcome in [`OUTCOMES`].
    fn outcome_index(&self) -> usize {
        match self.returned {
            Some((_, Outcome::Ok(_))) => 0,
            Some((_, Outcome::Rejected(_))) => 1,
            Some((_, Outcome::Unknown(_))) => 2,
            None => 3,
        }
    }
}

pub(super) fn draw(canvas: &mut Canvas, shown: &[TimedEvent]) {
    let clients = ops_by_client(shown);
    let count: usize = clients.values().map(Vec::len).sum();
    canvas.heading(&format!("clients ({count} ops)"));
    let is_crowded = count > SINGLE_MAX;
    let pixels = bar_pixels(clients.len(), canvas.scale.width());
    for (client, ops) in clients {
        canvas.label(&format!("c{}", client.0));
        if is_crowded {
            draw_bars(canvas, &ops, canvas.scale.duration(pixels));
        } else {
            draw_single(canvas, &ops);
        }
        canvas.y += 4.0;
    }
}

fn ops_by_client(shown: &[TimedEvent]) -> BTreeMap<ClientId, Vec<OpSpan<'_>>> {
    let mut clients: BTreeMap<ClientId, Vec<OpSpan<'_>>> = BTreeMap::new();
    let mut positions: BTreeMap<OpId, (ClientId, usize)> = BTreeMap::new();
    for timed in shown {
        match &timed.event {
            Event::Invoke { op, client, call } => {
                let ops = clients.entry(*client).or_default();
                positions.insert(*op, (*client, ops.len()));
                ops.push(OpSpan { op: *op, call, from: timed.at, returned: None });
            }
            Event::Return { op, outcome } => {
                if let Some((client, index)) = positions.get(op)
                    && let Some(span) = clients.get_mut(client).and_then(|ops| ops.get_mut(*index))
                {
                    span.returned = Some((timed.at, outcome));
                }
            }
            Event::Message { .. } | Event::Probe(_) | Event::Fault { .. } | Event::Log { .. } => {}
        }
    }
    clients
}

fn draw_single(canvas: &mut Canvas, ops: &[OpSpan<'_>]) {
    // Overlapping operations are drawn in separate rows. This holds the end time of the last
    // operation in each row.
    let mut rows: Vec<Ms> = Vec::new();
    for span in ops {
        let until = span.returned.map_or(canvas.scale.end(), |(at, _)| at);
        let free = rows.iter().position(|free| *free <= span.from);
        let row = free.unwrap_or_else(|| {
            if rows.len() < ROWS_MAX {
                rows.push(0);
            }
            rows.len() - 1
        });
        rows[row] = rows[row].max(until);
        let x = canvas.scale.x(span.from);
        let width = (canvas.scale.x(until) - x).max(1.2);
        #[expect(clippy::cast_precision_loss, reason = "the row count is small")]
        let y = canvas.y + row as f64 * ROW_HEIGHT;
        let outcome = match span.returned {
            Some((at, outcome)) => format!("{}: {}", time(at), describe::outcome(outcome)),
            None => "not completed".to_owned(),
        };
        let call_text = describe::call(span.call);
        let title = format!("op {}, {} {call_text}; {outcome}", span.op.0, time(span.from));
        let at = (x, y, width, ROW_HEIGHT - 1.0);
        canvas.plot.rect(OUTCOMES[span.outcome_index()], at, &truncate(&title, TOOLTIP_CHARS_MAX));
    }
    #[expect(clippy::cast_precision_loss, reason = "the row count is small")]
    let height = rows.len().max(2) as f64 * ROW_HEIGHT;
    canvas.y += height;
}

/// Returns how many pixels wide each bar must be, so that the timeline has at most [`BARS_MAX`]
/// bars.
fn bar_pixels(clients: usize, width: f64) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "both counts are small")]
    let share = (clients * OUTCOMES.len()) as f64 / BARS_MAX as f64;
    (width * share).max(2.0)
}

/// Draws one stacked bar for each interval of length `duration`. Its colors show the outcomes of
/// the operations that started in that interval.
fn draw_bars(canvas: &mut Canvas, ops: &[OpSpan<'_>], duration: Ms) {
    let mut bars: BTreeMap<Ms, [u32; OUTCOMES.len()]> = BTreeMap::new();
    for span in ops {
        bars.entry(span.from / duration).or_default()[span.outcome_index()] += 1;
    }
    for (bar, counts) in bars {
        let (from, until) = (bar * duration, (bar + 1) * duration);
        let x = canvas.scale.x(from);
        let width = canvas.scale.x(until) - x;
        let all: u32 = counts.iter().sum();
        let mut y = canvas.y + STACK_HEIGHT;
        for (end, count) in OUTCOMES.iter().zip(counts).filter(|(_, count)| *count > 0) {
            // Draw each part of the bar at least 2 pixels high, so that rare outcomes stay visible.
            let height = (STACK_HEIGHT * f64::from(count) / f64::from(all)).max(2.0);
            y = (y - height).max(canvas.y);
            let title = format!("{count} of {all} {end}, from {}", time(from));
            canvas.plot.rect(end, (x, y, width, height), &title);
        }
    }
    canvas.y += STACK_HEIGHT;
}
