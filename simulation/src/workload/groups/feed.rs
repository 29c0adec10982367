//! Produces the records that consumer groups read, and adds partitions to their topics.

use rand::Rng as _;

use crate::history::{Call, OpResponse};
use crate::workload::{Context, churn, produce};

/// Maximum number of partitions per topic.
const PARTITIONS_MAX: u32 = 6;

pub(in crate::workload) async fn run(mut context: Context) {
    context.topics.stable = context.topics.shared.clone();
    let (mut number, mut session) = (0, 0);
    while !context.stopped() {
        session += produce::send(&mut context, true, session, &mut number).await;
        if context.rng.random_bool(0.5) {
            add_partition(&mut context).await;
        }
        context.pause().await;
    }
}

async fn add_partition(context: &mut Context) {
    let index = context.rng.random_range(0..context.topics.stable.len());
    let (topic, partitions) = context.topics.stable[index].clone();
    if partitions >= PARTITIONS_MAX {
        return;
    }
    let add = Call::AddPartitions { topic: topic.clone(), partitions: partitions + 1 };
    // If adding a partition fails, describe the topic to learn its actual partition count.
    for call in [add, Call::DescribeTopic { topic }] {
        let client = context.client.clone();
        let response = context.op(call.clone(), churn::execute(&client, call)).await;
        if let Some(OpResponse::Partitions(count) | OpResponse::Topic { partitions: count, .. }) =
            response
        {
            context.topics.stable[index].1 = count;
            return;
        }
    }
}
