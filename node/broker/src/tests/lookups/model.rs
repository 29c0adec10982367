//! Compares lookups with the last value of each key, under seeded writes, transactions, deletions,
//! compaction and rebuilds of the index.

use std::collections::BTreeMap;

use super::*;

const KEYS: u64 = 12;

/// A linear congruential generator (Knuth's MMIX).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    /// Returns one to five records, of which a third are tombstones; see [`parse`].
    fn batch(&mut self) -> String {
        let words = (0..=self.below(5)).map(|_| {
            let (key, value) = (self.below(KEYS), self.below(900));
            if value < 300 { format!("k{key:02}") } else { format!("k{key:02}={value}") }
        });
        words.collect::<Vec<_>>().join(" ")
    }
}

/// The expected state of partition 0.
#[derive(Default)]
struct Model {
    /// Every committed record by offset, as `key=value` or `key`.
    log: BTreeMap<u64, String>,
    start: u64,
    end: u64,
    /// The offsets of the open transaction's records.
    open: Vec<u64>,
}

impl Model {
    fn append(&mut self, text: &str, is_transactional: bool) {
        for word in text.split(' ') {
            self.log.insert(self.end, word.to_owned());
            self.open.extend(is_transactional.then_some(self.end));
            self.end += 1;
        }
    }

    fn end_transaction(&mut self, commits: bool) {
        let open = std::mem::take(&mut self.open);
        self.log.retain(|offset, _| commits || !open.contains(offset));
        self.end += 1;
    }

    /// Returns the visible `key=value` of each key.
    fn newest(&self) -> BTreeMap<&str, &str> {
        let stable = self.open.first().copied().unwrap_or(self.end).max(self.start);
        let mut newest = BTreeMap::new();
        for (_, word) in self.log.range(self.start..stable) {
            match word.split_once('=') {
                Some((key, _)) => newest.insert(key, word.as_str()),
                None => newest.remove(word.as_str()),
            };
        }
        newest
    }
}

async fn check(node: &TestNode, model: &Model, limit: u32, seed: u64) {
    let newest = model.newest();
    let keys: Vec<_> = (0..KEYS).map(|key| format!("k{key:02}")).collect();
    let expected: Vec<_> =
        keys.iter().map(|key| *newest.get(key.as_str()).unwrap_or(&"-")).collect();
    assert_eq!(get(node, &keys.join(" ")).await, expected.join(" "), "seed {seed}");
    let listed = pages(node, List { limit, ..list_request() }).await.concat();
    assert_eq!(show(&listed), newest.into_values().collect::<Vec<_>>().join(" "), "seed {seed}");
}

async fn run(seed: u64) {
    let node = node(1, true).await;
    let (mut random, mut model) = (Random(seed), Model::default());
    let (mut writer, mut is_enabled) = (Writer::new(&node, 1), true);
    for _ in 0..300 {
        let text = random.batch();
        match random.below(20) {
            0..=7 => {
                write(&node, 0, &text).await;
                model.append(&text, false);
            }
            8 | 9 => {
                writer.write(parse(&text)).await;
                model.append(&text, true);
            }
            10..=12 if !model.open.is_empty() => {
                let commits = random.below(2) == 0;
                writer.end(if commits { Commit } else { Abort }).await;
                model.end_transaction(commits);
            }
            13 => {
                model.start += random.below((model.end - model.start) / 2 + 1);
                delete_records(&node, 0, model.start).await;
            }
            14 => {
                is_enabled = !is_enabled;
                set_lookups(&node, is_enabled).await;
            }
            15 => sleep(Duration::from_millis(random.below(3_000))).await,
            _ if is_enabled => check(&node, &model, random.below(6) as u32, seed).await,
            _ => {}
        }
    }
    set_lookups(&node, true).await;
    check(&node, &model, 0, seed).await;
    eventually("only the newest rows remain", || row_count(&node, 0) == model.newest().len()).await;
    assert!(node.metric("broker_compacted_records_total") > 0, "seed {seed}");
    assert_eq!(node.metric("broker_lookup_index_failures_total"), 0, "seed {seed}");
    node.broker.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn lookups_return_the_last_committed_value_of_each_key() {
    for seed in 0..8 {
        Box::pin(run(seed)).await;
    }
}
