//! Prints the time and memory that routing takes: `cargo bench -p kontiki-routing`.

#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout, reason = "the program prints its results")]

#[path = "../tests/fixtures/mod.rs"]
mod fixtures;

use std::time::Instant;

use fixtures::{
    BINDINGS, BYTES, Message, direct, fanout, headers, key, messages, mixed_pattern, ring,
    route_all, table, topic,
};
use kontiki_routing::{Binding, Kind, QueueId, RouteOutput, Table};

fn main() {
    // `cargo test --all-targets` also runs this program, but without `--bench`.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    println!(
        "{:42} {:>9} {:>9} {:>9} {:>9} {:>9}",
        "100,000 bindings", "ns/route", "queues", "B/bind", "ns/bind", "ns/unbind"
    );
    let typical = messages();
    measure("topic, distinct literal patterns", &typical, || topic(key));
    measure("topic, distinct with wildcards", &typical, || topic(mixed_pattern));
    measure("topic, all of them between #", &typical, || topic(|i| format!("#.device{i}.#")));
    let long = (0..1000).map(|first| {
        let words: Vec<String> = (first..first + 49).map(|n| format!("n{}", n % 100)).collect();
        (format!("{}.k{}", words.join("."), first % 10), Vec::new())
    });
    measure("topic, 50 # that match, key of 50 words", &long.collect::<Vec<_>>(), || {
        topic(|i| format!("#.n{}.#.n{}.k{}", i % 100, i / 100 % 100, i / 10_000))
    });
    let worst = [(single_char_words().join("."), Vec::new())];
    measure("topic, worst known case: near matches", &worst, near_match_table);
    measure("direct, distinct keys", &typical, direct);
    measure("headers, all of 3 pairs", &typical, || headers("all"));
    measure("headers, any of 2 pairs", &typical, || headers("any"));
    println!("fewer bindings");
    measure("consistent hash, 100 of weight 10", &typical, || ring(100, "10"));
    measure("consistent hash, 10 of weight 1000", &typical, || ring(10, "1000"));
    measure("fanout, 100 queues", &typical, || fanout(100));
    measure("fanout, 10,000 queues", &typical, || fanout(10_000));
}

fn measure(name: &str, messages: &[Message], build: impl FnOnce() -> Table) {
    let bytes = BYTES.get();
    let start = Instant::now();
    let mut table = build();
    let bind = start.elapsed();
    let bytes = BYTES.get() - bytes;
    let mut routed = RouteOutput::new();
    let queues = route_all(&table, messages, &mut routed);
    let rounds = if queues > 1_000_000 { 1 } else { 20 };
    let start = Instant::now();
    for _ in 0..rounds {
        route_all(&table, messages, &mut routed);
    }
    let route = start.elapsed();
    let bindings = table.bindings_len();
    let start = Instant::now();
    for queue in 0..u64::try_from(bindings).unwrap() {
        table.remove_queue(QueueId(queue));
    }
    let unbind = start.elapsed();
    assert_eq!(table.bindings_len(), 0);
    println!(
        "{name:42} {:>9} {:>9.2} {:>9} {:>9} {:>9}",
        route.as_nanos() / u128::try_from(rounds * messages.len()).unwrap(),
        queues as f64 / messages.len() as f64,
        bytes.unsigned_abs() / bindings,
        bind.as_nanos() / u128::try_from(bindings).unwrap(),
        unbind.as_nanos() / u128::try_from(bindings).unwrap(),
    );
}

/// Returns 86 distinct one-character words.
fn single_char_words() -> Vec<String> {
    let letters = ('!'..='~').filter(|letter| !".*#>".contains(*letter));
    letters.take(86).map(String::from).collect()
}

/// Builds the worst case for a topic exchange: patterns of the form `#.a.#.b.#.c.#.never`. Routing
/// visits every trie node and matches nothing.
fn near_match_table() -> Table {
    let mut table = table(Kind::Topic);
    let words = single_char_words();
    let mut queues = 0..BINDINGS;
    for (at, a) in words.iter().enumerate() {
        for (at, b) in words.iter().enumerate().skip(at + 1) {
            for (c, queue) in words.iter().skip(at + 1).zip(&mut queues) {
                let pattern = format!("#.{a}.#.{b}.#.{c}.#.never");
                table.bind(&Binding::to_queue("x", QueueId(queue), &pattern)).unwrap();
            }
        }
    }
    table
}
