//! Reads whole partitions and queues, without consuming anything.

use kontiki_client::{Client, Error, v1};
use rand::seq::IndexedRandom as _;

use super::{describe, is_queue, readable};
use crate::history::{
    Call, FetchedRecord, OpResponse, Outcome, PartitionName, UnitCall, UnitRecord, UnitResponse,
};
use crate::workload::{Context, setup};

pub(in crate::workload) async fn run(mut context: Context) {
    let all = readable();
    while !context.stopped() {
        let at = all.choose(&mut context.rng).expect("the list is not empty");
        let op = context.invoke(Call::Unit(UnitCall::Read { at: at.clone(), is_final: false }));
        let outcome = match Box::pin(read(&context.client, at)).await {
            Ok(records) => Outcome::Ok(OpResponse::Unit(UnitResponse::Records(records))),
            Err(error) => Outcome::Unknown(error),
        };
        context.complete(op, outcome);
        context.pause().await;
    }
}

/// Returns the records of a partition or the messages of a queue, in offset order.
pub(super) async fn read(client: &Client, at: &PartitionName) -> Result<Vec<UnitRecord>, String> {
    if is_queue(&at.topic) {
        return peek(client, &at.topic).await.map_err(|error| error.to_string());
    }
    let convert = |it: FetchedRecord| UnitRecord { name: it.record, checksum: it.checksum };
    Ok(setup::read(client, at).await?.records.into_iter().map(convert).collect())
}

pub(super) async fn peek(client: &Client, queue: &str) -> Result<Vec<UnitRecord>, Error> {
    let (mut found, mut from) = (Vec::new(), 0);
    loop {
        let request = v1::PeekRequest {
            queue: queue.to_owned(),
            from,
            max_messages: 1_000,
            ..Default::default()
        };
        let page = client.admin().peek(request).await?;
        let messages = page.messages.iter().filter_map(|peeked| peeked.message.as_ref());
        found.extend(messages.map(|message| describe(&message.body)));
        if !page.more {
            return Ok(found);
        }
        from = page.next;
    }
}
