//! Error messages of partition and queue rejections: codes 100 to 199.

messages! {
    unknown_partition(partition) =
        "partition {partition} does not exist on this shard: it was deleted or is not created yet; \
         refresh the metadata and retry";
    partition_exists(partition, topic, requested) =
        "partition {partition} belongs to topic {topic}, not to topic {requested}";
    partition_deleted(partition) =
        "partition {partition} was deleted and its id cannot be reused: create a new partition";
    record_too_large(partition, bytes, bytes_max) =
        "a batch of {bytes} bytes for partition {partition} exceeds the limit of {bytes_max} bytes \
         (message_bytes_max): send smaller batches, or raise the topic's message_bytes_max";
    invalid_record(partition, fault) = "invalid batch for partition {partition}: {fault}";
    producer_fenced(partition, producer, epoch, current) =
        "producer {producer} with epoch {epoch} is fenced on partition {partition} by a newer \
         instance with epoch {current}: stop this producer";
    out_of_order_sequence(partition, producer, epoch, expected, got) =
        "producer {producer} with epoch {epoch} sent sequence {got} to partition {partition}, \
         expected {expected}: resend the missing batches in order, or start a new epoch";
    unknown_producer_id(partition, producer, got) =
        "producer {producer} is unknown on partition {partition} and sent sequence {got} instead \
         of 0: its state expired (producer_expiry_ms, producers_max) or an earlier batch is \
         missing; start a new epoch at sequence 0";
    leader_epoch_changed(partition, expected, current) =
        "the leader epoch of partition {partition} changed from {expected} to {current}, and the \
         batch was not appended: refresh the metadata and retry";
    policy_violation(partition, policy) =
        "a batch for partition {partition} violates a setting of its topic: {policy}";
    offset_out_of_range(partition, offset, start, end) =
        "offset {offset} is out of range for partition {partition}: choose an offset from {start} \
         to {end}";
    transactions_unsupported(partition) =
        "a batch for partition {partition} is transactional, but its shard has not reached the \
         feature level of transactions: see `kontiki cluster health`";
    not_a_queue(partition) =
        "partition {partition} belongs to a topic, not a queue: specify a queue, or use topic \
         operations";
    is_a_queue(partition) =
        "partition {partition} is a queue, not a topic: use queue operations (send, receive, \
         settle), or specify a topic";
}
