//! The timeline's row for each node: uptime, shard leaderships and snapshot installations.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_checks::check::ReplicaEvent;
use kontiki_checks::history::Ms;

use super::Canvas;
use super::style::color;
use crate::report::RunResult;
use crate::report::describe::time;
use crate::report::trace::{Event, TimedEvent};

/// Height of a row and of a bar, in pixels.
const ROW_HEIGHT: f64 = 12.0;
const BAR_HEIGHT: f64 = 10.0;
/// Minimum width in pixels of a bar that is labeled with its shard and term.
const LABEL_WIDTH_MIN: f64 = 34.0;

/// Fault events that stop a node's process.
const STOP_EVENTS: &[&str] = &[
    "crash",
    "power-loss",
    "torn-write",
    "crash-in-snapshot",
    "cluster-power-loss",
    "lost-disk",
    "node-ends",
    "node-left",
];
/// Fault events that report a node's restart.
const START_EVENTS: &[&str] = &["node-starts"];

/// An interval of simulated time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) from: Ms,
    pub(super) until: Ms,
}

/// An interval in which a node led a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) node: u32,
    pub(super) shard: u32,
    pub(super) term: u64,
    pub(super) span: Span,
}

/// The history of all nodes, derived from the events.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NodeHistory {
    pub(super) down: BTreeMap<u32, Vec<Span>>,
    pub(super) leaderships: Vec<Leadership>,
    /// Snapshot installations: time, node, shard and last included index.
    pub(super) installs: Vec<(Ms, u32, u32, u64)>,
    pub(super) all: BTreeSet<u32>,
}

/// Replays the events to derive downtimes, leaderships and snapshot installations.
pub(super) fn node_history(nodes: u32, shown: &[TimedEvent], end: Ms) -> NodeHistory {
    let mut found = NodeHistory { all: (1..=nodes).collect(), ..NodeHistory::default() };
    let mut down: BTreeMap<u32, Ms> = BTreeMap::new();
    let mut leads: BTreeMap<u32, Leadership> = BTreeMap::new();
    for timed in shown {
        let at = timed.at;
        match &timed.event {
            Event::Fault { name, detail, .. } if STOP_EVENTS.contains(&name.as_str()) => {
                for node in nodes_in(detail) {
                    down.entry(node).or_insert(at);
                    let lost = leads.extract_if(.., |_, leadership| leadership.node == node);
                    found.leaderships.extend(lost.map(|(_, leadership)| ended(leadership, at)));
                }
            }
            Event::Fault { name, detail, .. } if START_EVENTS.contains(&name.as_str()) => {
                for node in nodes_in(detail) {
                    found.mark_up(node, &mut down, at);
                }
            }
            Event::Probe(probe) => {
                let (node, shard) = (probe.node, probe.shard);
                found.all.insert(node);
                found.mark_up(node, &mut down, at);
                match probe.deed {
                    ReplicaEvent::Leads { term } => {
                        let span = Span { from: at, until: end };
                        let leadership = Leadership { node, shard, term, span };
                        let before = leads.insert(shard, leadership);
                        found.leaderships.extend(before.map(|before| ended(before, at)));
                    }
                    ReplicaEvent::Installed { next } => {
                        found.installs.push((at, node, shard, next.saturating_sub(1)))
                    }
                    ReplicaEvent::Opened { .. } | ReplicaEvent::Applied { .. } => {}
                }
            }
            Event::Fault { .. }
            | Event::Message { .. }
            | Event::Invoke { .. }
            | Event::Return { .. }
            | Event::Log { .. } => {}
        }
    }
    found.leaderships.extend(leads.into_values());
    for (node, from) in down {
        found.down.entry(node).or_default().push(Span { from, until: end });
    }
    found
}

impl NodeHistory {
    fn mark_up(&mut self, node: u32, down: &mut BTreeMap<u32, Ms>, at: Ms) {
        if let Some(from) = down.remove(&node) {
            self.down.entry(node).or_default().push(Span { from, until: at });
        }
    }
}

fn ended(leadership: Leadership, until: Ms) -> Leadership {
    Leadership { span: Span { until, ..leadership.span }, ..leadership }
}

/// Extracts the node ids from the description of a fault, where they appear as `n2` or as a list
/// like `[1, 3]`.
pub(super) fn nodes_in(detail: &str) -> Vec<u32> {
    let words = |text: &'_ str, prefix: &str| -> Vec<u32> {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric());
        words.filter_map(|word| word.strip_prefix(prefix)?.parse().ok()).collect()
    };
    let named = words(detail, "n");
    let listed = detail.split_once('[').and_then(|(_, rest)| rest.split_once(']'));
    match listed {
        Some((list, _)) if named.is_empty() => words(list, ""),
        Some(_) | None => named,
    }
}

pub(super) fn draw(canvas: &mut Canvas, finished: &RunResult, shown: &[TimedEvent]) {
    canvas.heading("nodes");
    let end = canvas.scale.end();
    let nodes = node_history(finished.plan.nodes, shown, end);
    let full_width = canvas.scale.x(end);
    for node in &nodes.all {
        canvas.label(&format!("n{node}"));
        canvas.plot.rect("up", (0.0, canvas.y, full_width, BAR_HEIGHT), &format!("n{node} is up"));
        for span in nodes.down.get(node).into_iter().flatten() {
            let title = format!("n{node} down {} .. {}", time(span.from), time(span.until));
            bar(canvas, "down", *span, None, &title);
        }
        for (at, _, shard, index) in nodes.installs.iter().filter(|(_, on, ..)| on == node) {
            let title = format!("{} shard {shard}: snapshot up to {index}", time(*at));
            let point = (canvas.scale.x(*at), canvas.y + BAR_HEIGHT);
            canvas.plot.triangle("installed", point, &title);
        }
        canvas.y += ROW_HEIGHT;
        let own = nodes.leaderships.iter().filter(|leadership| leadership.node == *node);
        let shards: BTreeSet<u32> = own.clone().map(|leadership| leadership.shard).collect();
        for shard in shards {
            let name = format!("  leads s{shard}");
            canvas.labels.text("label", 24.0, canvas.y + 9.0, &name);
            for leadership in own.clone().filter(|leadership| leadership.shard == shard) {
                draw_leadership(canvas, leadership);
            }
            canvas.y += ROW_HEIGHT;
        }
        canvas.y += 5.0;
    }
}

fn draw_leadership(canvas: &mut Canvas, leadership: &Leadership) {
    let Leadership { node, shard, term, span } = *leadership;
    let (from, until) = (time(span.from), time(span.until));
    let title = format!("n{node} leads shard {shard} in term {term}, {from} .. {until}");
    let width = bar(canvas, "leads", span, Some(&color(u64::from(shard) + 1)), &title);
    if width >= LABEL_WIDTH_MIN {
        let (x, y) = (canvas.scale.x(span.from) + 3.0, canvas.y + 8.0);
        canvas.plot.text("on-bar", x, y, &format!("s{shard} t{term}"));
    }
}

/// Draws a bar and returns its width.
fn bar(canvas: &mut Canvas, class: &str, span: Span, color: Option<&str>, title: &str) -> f64 {
    let x = canvas.scale.x(span.from);
    let width = (canvas.scale.x(span.until) - x).max(1.5);
    let at = (x, canvas.y, width, BAR_HEIGHT);
    match color {
        Some(color) => canvas.plot.filled_rect(class, at, color, title),
        None => canvas.plot.rect(class, at, title),
    }
    width
}
