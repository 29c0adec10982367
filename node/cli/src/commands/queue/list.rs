//! `kontiki queue list`: prints queues and their message counts.

use kontiki_broker::queues::counts::named;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use v1::list_queues_response::{Counts, Queue};

use crate::commands::CommandError;
use crate::commands::output;

/// Use the largest page size that the API allows, because each page costs a query to the shard
/// leaders.
const PAGE_SIZE: u32 = 10_000;
/// The position of `consumers` among the counts.
const CONSUMERS_INDEX: usize = 4;

pub(super) async fn run(admin: &Admin, prefix: String, json: bool) -> Result<(), CommandError> {
    let mut queues: Vec<Queue> = Vec::new();
    let mut after = String::new();
    loop {
        let prefix = prefix.clone();
        let request = v1::ListQueuesRequest { prefix, after, limit: PAGE_SIZE, counts: true };
        let page = admin.list_queues(request).await?;
        queues.extend(page.queues);
        match queues.last() {
            Some(last) if page.more => after = last.queue.clone(),
            Some(_) | None => break,
        }
    }
    if json {
        return output::json(&queues.iter().map(to_json).collect());
    }
    let width = table_width(&queues);
    let names = columns(&Counts::default()).into_iter().map(|(name, _)| name.to_uppercase());
    let titles: Vec<String> = std::iter::once("QUEUE".to_owned()).chain(names).collect();
    let titles: Vec<&str> = titles.iter().take(width).map(String::as_str).collect();
    let rows: Vec<_> = queues.iter().map(|it| row(it)[..width].to_vec()).collect();
    output::table(&titles, &rows)
}

/// Returns the name and value of each count, in the order of the table.
fn columns(counts: &Counts) -> Vec<(&'static str, u64)> {
    let mut all = named(counts);
    all.insert(CONSUMERS_INDEX, ("consumers", counts.consumers.into()));
    all
}

/// Returns the number of columns, including that of the names. Scripts read the table, so it ends
/// with `CONSUMERS` unless a later count is above 0.
fn table_width(queues: &[Queue]) -> usize {
    let last_used = |counts: &Counts| columns(counts).iter().rposition(|(_, count)| *count > 0);
    let used = queues.iter().filter_map(|queue| last_used(queue.counts.as_ref()?));
    used.fold(CONSUMERS_INDEX, usize::max) + 2
}

fn to_json(queue: &Queue) -> Value {
    let mut document = json!({ "queue": queue.queue, "queue_id": queue.queue_id });
    for (name, count) in columns(&queue.counts.unwrap_or_default()) {
        document[name] = json!(queue.counts.is_some().then_some(count));
    }
    document
}

fn row(queue: &Queue) -> Vec<String> {
    let mut row = vec![queue.queue.clone()];
    for (_, count) in columns(&queue.counts.unwrap_or_default()) {
        row.push(if queue.counts.is_some() { count.to_string() } else { "?".to_owned() });
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_counts_are_shown_as_question_marks() {
        let queue = |counts| row(&Queue { queue: "q".to_owned(), queue_id: 1, counts });
        assert_eq!(queue(None), ["q", "?", "?", "?", "?", "?", "?", "?"]);
        let counts = Counts { available: 3, consumers: 1, held: 2, kept: 4, ..Counts::default() };
        assert_eq!(queue(Some(counts)), ["q", "3", "0", "0", "0", "1", "2", "4"]);
    }

    #[test]
    fn the_table_ends_with_consumers_or_the_last_count_above_0() {
        let width = |held, kept| {
            let counts = Some(Counts { held, kept, ..Counts::default() });
            table_width(&[Queue::default(), Queue { counts, ..Queue::default() }])
        };
        assert_eq!([table_width(&[]), width(0, 0), width(1, 0), width(0, 1)], [6, 6, 7, 8]);
    }
}
