//! `kontiki queue list`: prints queues and their message counts.

use kontiki_client::{Admin, v1};
use serde_json::json;
use v1::list_queues_response::{Counts, Queue};

use crate::commands::CommandError;
use crate::commands::output;

/// Use the largest page size that the API allows, because each page costs a query to the shard
/// leaders.
const PAGE_SIZE: u32 = 10_000;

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
        let queues = queues.iter().map(|one| {
            let known = |count: fn(&Counts) -> u64| one.counts.as_ref().map(count);
            json!({
                "queue": one.queue,
                "queue_id": one.queue_id,
                "available": known(|counts| counts.available),
                "leased": known(|counts| counts.leased),
                "scheduled": known(|counts| counts.scheduled),
                "moving": known(|counts| counts.moving),
                "held": known(|counts| counts.held),
                "kept": known(|counts| counts.kept),
                "consumers": known(|counts| counts.consumers.into()),
            })
        });
        return output::json(&queues.collect());
    }
    // Scripts read this table, so it has the last two columns only while they are needed.
    let unused =
        |counts: Counts| if counts.kept > 0 { 0 } else { 1 + usize::from(counts.held == 0) };
    let unused = queues.iter().filter_map(|it| it.counts.map(unused)).min().unwrap_or(2);
    let columns =
        ["QUEUE", "AVAILABLE", "LEASED", "SCHEDULED", "MOVING", "CONSUMERS", "HELD", "KEPT"];
    let columns = &columns[..columns.len() - unused];
    let rows: Vec<_> = queues.iter().map(|it| row(it)[..columns.len()].to_vec()).collect();
    output::table(columns, &rows)
}

fn row(queue: &Queue) -> Vec<String> {
    let cells = queue.counts.map(|counts| {
        let Counts { available, leased, scheduled, moving, consumers, held, kept, .. } = counts;
        [available, leased, scheduled, moving, consumers.into(), held, kept]
            .map(|count| count.to_string())
    });
    let cells = cells.unwrap_or_else(|| std::array::from_fn(|_| "?".to_owned()));
    std::iter::once(queue.queue.clone()).chain(cells).collect()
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
}
