//! Produces the records that consumer groups read, and adds partitions to their topics.

use rand::Rng as _;

use crate::history::{Answer, Call};
use crate::workload::{Context, churn, produce};

/// Maximum number of partitions per topic.
const PARTITIONS_MAX: u32 = 6;

pub(in crate::workload) async fn run(mut context: Context) {
    context.topics.stable = context.topics.shared.clone();
    let (mut number, mut session) = (0, 0);
    while !context.stopped() {
        session += produce::send(&mut context, true, session, &mut number).await;
        if context.rng.random_bool(0.5) {
            grow(&mut context).await;
        }
        context.pause().await;
    }
}

async fn grow(context: &mut Context) {
    let place = context.rng.random_range(0..context.topics.stable.len());
    let (topic, partitions) = context.topics.stable[place].clone();
    if partitions >= PARTITIONS_MAX {
        return;
    }
    let more = Call::AddPartitions { topic: topic.clone(), partitions: partitions + 1 };
    // If adding a partition fails, describe the topic to learn its actual partition count.
    for call in [more, Call::DescribeTopic { topic }] {
        let client = context.client.clone();
        let answer = context.op(call.clone(), churn::ask(&client, call)).await;
        if let Some(Answer::Partitions(count) | Answer::Topic { partitions: count, .. }) = answer {
            context.topics.stable[place].1 = count;
            return;
        }
    }
}
