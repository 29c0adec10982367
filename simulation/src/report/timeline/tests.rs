use kontiki_checks::check::{Probe, ReplicaEvent, Violation};
use kontiki_checks::history::{
    Call, ClientId, OpId, OpRejection, OpResponse, Outcome, PartitionName,
};

use super::nodes::{Leadership, Span, node_history, nodes_in};
use super::*;
use crate::report::trace::Event;
use crate::report::{Plan, PlannedFault};

fn fault(at: u64, number: Option<usize>, name: &str, detail: &str) -> TimedEvent {
    let (name, detail) = (name.to_owned(), detail.to_owned());
    TimedEvent { at, event: Event::Fault { number, name, detail } }
}

fn probe(at: u64, node: u32, shard: u32, deed: ReplicaEvent) -> TimedEvent {
    TimedEvent { at, event: Event::Probe(Probe { at, node, shard, replica: 1, deed }) }
}

fn operation(at: u64, op: u64, client: u32, outcome: Option<Outcome>) -> Vec<TimedEvent> {
    let part = PartitionName { topic: "<t&>".to_owned(), partition: 0 };
    let (call, op) = (Call::Fetch { at: part, from: 0 }, OpId(op));
    let mut both =
        vec![TimedEvent { at, event: Event::Invoke { op, client: ClientId(client), call } }];
    both.extend(
        outcome.map(|outcome| TimedEvent { at: at + 7, event: Event::Return { op, outcome } }),
    );
    both
}

fn rejected() -> Outcome {
    Outcome::Rejected(OpRejection { kind: "NOT_FOUND".to_owned(), text: "]]> \"'".to_owned() })
}

fn finished() -> RunResult {
    let planned = |number, at, name: &str, detail: &str| PlannedFault {
        number,
        at,
        until: at + 2_000,
        name: name.to_owned(),
        detail: detail.to_owned(),
    };
    let faults =
        vec![planned(0, 1_000, "crash", "n2"), planned(3, 1_500, "split", "<b> & left out")];
    RunResult {
        seed: 42,
        profile: "swarm".to_owned(),
        plan: Plan { nodes: 3, clients: 2, faults, ..Plan::default() },
        simulated_ms: 20_000,
        violation: Some(Violation {
            check: "acked-never-lost".to_owned(),
            text: "a < b && c".to_owned(),
            at: Some(9_000),
            ops: vec![],
            nodes: vec![],
        }),
        ..RunResult::default()
    }
}

fn events() -> Vec<TimedEvent> {
    let mut events = vec![
        probe(10, 2, 1, ReplicaEvent::Leads { term: 4 }),
        probe(20, 1, 0, ReplicaEvent::Leads { term: 1 }),
        fault(1_000, Some(0), "crash", "n2"),
        probe(1_800, 3, 1, ReplicaEvent::Leads { term: 5 }),
        fault(3_000, None, "node-starts", "n2"),
        probe(3_100, 2, 1, ReplicaEvent::Installed { next: 100 }),
        fault(3_200, Some(3), "split left out", "too many"),
    ];
    let ends = [Some(Outcome::Ok(OpResponse::Done)), Some(rejected()), None];
    for (number, end) in ends.into_iter().enumerate() {
        let number = u64::try_from(number).expect("the index is small");
        events.extend(operation(4_000 + 100 * number, number, 1, end));
    }
    events
}

/// Checks that tags are properly nested, and returns their names.
fn well_formed(page: &str) -> Vec<String> {
    let page = page.strip_prefix("<!DOCTYPE html>\n").expect("the page has a doctype");
    let (mut open, mut seen) = (Vec::new(), Vec::new());
    for piece in page.split('<').skip(1) {
        let (tag, text) = piece.split_once('>').expect("every tag has a closing bracket");
        assert!(!text.contains('>') || open.last().is_some_and(|tag| tag == "style"), "{text}");
        if let Some(name) = tag.strip_prefix('/') {
            assert_eq!(open.pop().as_deref(), Some(name), "before {text}");
            continue;
        }
        let name = tag.split([' ', '/']).next().expect("split yields at least one item").to_owned();
        if !tag.ends_with('/') && name != "meta" {
            open.push(name.clone());
        }
        seen.push(name);
    }
    assert_eq!(open, Vec::<String>::new());
    seen
}

#[test]
fn the_page_is_well_formed_and_shows_everything() {
    let page = page(&finished(), &events(), "kontiki sim replay --seed 42");
    let tags = well_formed(&page);
    assert!(!tags.contains(&"script".to_owned()) && !page.contains("href") && tags.len() > 30);
    for piece in [
        "class=\"violation\"",
        "acked-never-lost: a &lt; b &amp;&amp; c",
        "#0 crash, 1.000 s .. 3.000 s: n2",
        "class=\"fault left-out\"",
        "&lt;b&gt; &amp; left out",
        "n2 down 1.000 s .. 3.000 s",
        "n2 leads shard 1 in term 4, 0.010 s .. 1.000 s",
        "shard 1: snapshot up to 99",
        "class=\"ok\"",
        "class=\"refused\"",
        "class=\"unfinished\"",
        "fetch &lt;t&amp;&gt;/0 from 0",
        "kontiki sim replay --seed 42",
    ] {
        assert!(page.contains(piece), "{piece} is not in\n{page}");
    }
}

#[test]
fn a_run_without_events_has_a_page() {
    let died = Some("panicked <here>".to_owned());
    let page = page(&RunResult { died, ..RunResult::default() }, &[], "");
    well_formed(&page);
    assert!(page.contains("FAILED: panicked &lt;here&gt;"), "{page}");
}

#[test]
fn many_operations_are_aggregated_without_hiding_any_outcome() {
    let mut events = Vec::new();
    for number in 0..20_000 {
        let end = if number == 777 { rejected() } else { Outcome::Ok(OpResponse::Done) };
        let client = u32::try_from(number % 20).expect("the value is below 20");
        events.extend(operation(number * 2, number, client, Some(end)));
    }
    events.sort_by_key(|timed| timed.at);
    let page = page(&finished(), &events, "");
    well_formed(&page);
    assert!(page.len() < 2_000_000, "{} bytes", page.len());
    assert_eq!(page.matches("rect class=\"refused\"").count(), 1);

    let few = events.iter().take(2 * clients::SINGLE_MAX).cloned().collect::<Vec<_>>();
    let page = super::page(&finished(), &few, "");
    assert!(page.len() < 2_000_000, "{} bytes", page.len());
}

#[test]
fn a_leadership_ends_with_the_next_election_or_a_crash() {
    let nodes = node_history(3, &events(), 20_000);
    let leadership = |node, shard, term, from, until| Leadership {
        node,
        shard,
        term,
        span: Span { from, until },
    };
    assert_eq!(
        nodes.leaderships,
        [
            leadership(2, 1, 4, 10, 1_000),
            leadership(1, 0, 1, 20, 20_000),
            leadership(3, 1, 5, 1_800, 20_000)
        ]
    );
    assert_eq!(nodes.down.get(&2), Some(&vec![Span { from: 1_000, until: 3_000 }]));
}

#[test]
fn node_ids_are_extracted_from_fault_details() {
    assert_eq!(nodes_in("n2"), [2]);
    assert_eq!(nodes_in("n12: stopped after 300 ms"), [12]);
    assert_eq!(nodes_in("[1, 2, 3]"), [1, 2, 3]);
    assert_eq!(nodes_in("[\"n1\", \"n4\"]"), [1, 4]);
    assert_eq!(nodes_in("no node"), Vec::<u32>::new());
}
