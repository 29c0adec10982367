//! Texts of the rejections of partitions and queues: codes 100 to 199.

messages! {
    unknown_partition(partition) =
        "partition {partition} is not on this shard: it was deleted or not created yet; refresh \
         the metadata and ask again";
    partition_exists(partition, topic, asked) =
        "partition {partition} is of topic {topic}, not of {asked}: correct the request";
    partition_deleted(partition) =
        "partition {partition} was deleted and cannot come back: create a new one";
    record_too_large(partition, bytes, bytes_max) =
        "a batch of {bytes} bytes for partition {partition} is larger than message_bytes_max \
         {bytes_max}: send smaller batches, or raise the topic's message_bytes_max";
    invalid_record(partition, fault) = "a batch for partition {partition} is invalid: {fault}";
    producer_fenced(partition, producer, epoch, current) =
        "producer {producer} epoch {epoch} is fenced on partition {partition}: epoch {current} \
         has written there; stop this producer, another instance took over";
    out_of_order_sequence(partition, producer, epoch, expected, got) =
        "producer {producer} epoch {epoch} sent sequence {got} to partition {partition}, expected \
         {expected}: resend the batches that are missing before it in order, or take a new epoch";
    unknown_producer_id(partition, producer, got) =
        "producer {producer} is not known on partition {partition} and sent sequence {got} \
         instead of 0: its state expired (producer_expiry_ms, producers_max) or an earlier batch \
         is missing; take a new epoch and begin at 0";
    leader_epoch_changed(partition, expected, current) =
        "an append to partition {partition} was meant for leader epoch {expected} but committed \
         in {current}: refresh the metadata and send it again";
    policy_violation(partition, policy) =
        "a batch for partition {partition} violates a setting of its topic: {policy}";
    offset_out_of_range(partition, offset, start, end) =
        "offset {offset} of partition {partition} is outside of its log, which is {start} to \
         {end}: choose an offset in this range";
    transactions_unsupported(partition) =
        "a batch for partition {partition} belongs to a transaction: transactions are not offered \
         by this release; use an idempotent producer";
    not_a_queue(partition) =
        "partition {partition} is not a queue: name a queue, or use it as a topic";
    is_a_queue(partition) =
        "partition {partition} is a queue: send, receive and settle its messages, or name a topic";
}
