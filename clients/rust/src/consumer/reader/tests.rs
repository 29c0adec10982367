//! Tests of the reader's handling of commands and fetch responses.

use kontiki_records::{BatchBuilder, Compression};

use super::*;

fn session() -> FetchSession {
    FetchSession::new(&ConsumerOptions { credit_bytes: 4_000, ..ConsumerOptions::default() })
}

fn key() -> PartitionKey {
    (Arc::from("t"), 0)
}

fn message(base_offset: i64, count: usize, credit_used: u32) -> v1::FetchStreamResponse {
    let mut builder = BatchBuilder::new(Limits::default());
    for _ in 0..count {
        builder.push(0, None, Some(b"v"), &[]).unwrap();
    }
    let batch = builder.finish(Compression::None, None).unwrap().at(base_offset, 1);
    let partition = v1::FetchedPartition {
        topic: "t".to_owned(),
        batches: vec![batch.into_bytes()],
        high_watermark: 100,
        ..v1::FetchedPartition::default()
    };
    v1::FetchStreamResponse { partition: Some(partition), credit_used }
}

fn open(session: &mut FetchSession, generation: u64, offset: u64) {
    let effects = session.handle_command(ReaderCommand::Open { key: key(), generation, offset });
    assert!(effects.request.is_some() && effects.event.is_none());
}

#[tokio::test]
async fn fetched_records_include_the_next_offset() {
    let mut session = session();
    open(&mut session, 1, 12);
    let FetchOutput::Item(item) = session.handle_response(message(10, 5, 500)) else {
        panic!("records")
    };
    let PrefetchItem::Fetched { fetched, generation, used, .. } = *item else { panic!("records") };
    assert_eq!((generation, used, fetched.next_offset), (1, 500, 15));
    assert_eq!(fetched.records.len(), 3);
    assert_eq!(session.grant_freed(), None, "the records are not consumed yet");
}

#[tokio::test]
async fn discarded_responses_free_their_credit() {
    let mut session = session();
    assert!(
        matches!(session.handle_response(message(0, 1, 600)), FetchOutput::Nothing),
        "not opened"
    );
    assert_eq!(session.grant_freed(), None, "less than a quarter");
    open(&mut session, 1, 50);
    assert!(
        matches!(session.handle_response(message(0, 5, 600)), FetchOutput::Nothing),
        "fetched before the seek"
    );
    let granted = session.grant_freed().unwrap().request;
    assert_eq!(granted, Some(Request::Credit(Credit { bytes: 1_200 })));
    assert_eq!(session.grant_freed(), None);
}

#[tokio::test]
async fn gaps_are_skipped_on_a_new_stream() {
    let mut session = session();
    open(&mut session, 1, 7);
    for base_offset in [9, 20] {
        assert!(matches!(
            session.handle_response(message(base_offset, 1, 1)),
            FetchOutput::Item(_)
        ));
    }
    assert_eq!(session.positions[&key()].next, 21);
}

#[tokio::test]
async fn a_gap_after_a_seek_restarts_the_stream_without_skipping() {
    for closes in [false, true] {
        let mut session = session();
        open(&mut session, 1, 0);
        if closes {
            session.handle_command(ReaderCommand::Close { key: key(), generation: 1 });
        }
        open(&mut session, 2, 7);
        assert!(matches!(session.handle_response(message(7, 1, 1)), FetchOutput::Item(_)));
        assert!(matches!(session.handle_response(message(9, 1, 1)), FetchOutput::Restart));
        assert_eq!(session.positions[&key()].next, 8);
    }
}

fn skipping_to(next_offset: u64, mut response: v1::FetchStreamResponse) -> v1::FetchStreamResponse {
    response.partition.as_mut().unwrap().next_offset = next_offset;
    response
}

fn without_batches() -> v1::FetchStreamResponse {
    let mut response = message(0, 1, 0);
    response.partition.as_mut().unwrap().batches.clear();
    response
}

#[tokio::test]
async fn converted_records_follow_the_same_rules_after_a_seek() {
    let converted = |offsets: &[u64]| {
        let mut response = without_batches();
        let record = |&offset: &u64| v1::Record { offset, ..v1::Record::default() };
        response.partition.as_mut().unwrap().records = offsets.iter().map(record).collect();
        skipping_to(offsets[offsets.len() - 1] + 1, response)
    };
    let mut session = session();
    open(&mut session, 1, 0);
    open(&mut session, 2, 7);
    assert!(matches!(session.handle_response(converted(&[0, 1])), FetchOutput::Nothing));
    let FetchOutput::Item(item) = session.handle_response(converted(&[6, 7, 9])) else {
        panic!("records")
    };
    let PrefetchItem::Fetched { fetched, .. } = *item else { panic!("records") };
    let offsets: Vec<u64> = fetched.records.iter().map(|record| record.offset).collect();
    assert_eq!((offsets, fetched.next_offset), (vec![7, 9], 10));
    assert!(matches!(session.handle_response(converted(&[12])), FetchOutput::Restart));
}

#[tokio::test]
async fn offsets_that_the_node_skips_advance_the_position() {
    let mut session = session();
    open(&mut session, 1, 0);
    for (response, expected) in
        [(skipping_to(3, message(0, 2, 1)), (2, 3)), (skipping_to(8, without_batches()), (0, 8))]
    {
        let FetchOutput::Item(item) = session.handle_response(response) else { panic!("an item") };
        let PrefetchItem::Fetched { fetched, .. } = *item else { panic!("records") };
        assert_eq!((fetched.records.len(), fetched.next_offset), expected);
    }
}

#[tokio::test]
async fn skipped_offsets_from_before_a_seek_do_not_advance_the_position() {
    let mut session = session();
    open(&mut session, 1, 50);
    open(&mut session, 2, 7);
    let output = session.handle_response(skipping_to(60, without_batches()));
    assert!(matches!(output, FetchOutput::Restart));
    assert_eq!(session.positions[&key()].next, 7);
}

#[tokio::test]
async fn an_error_closes_the_partition() {
    let mut session = session();
    open(&mut session, 5, 7);
    let mut rejected = message(7, 1, 0);
    let code = 1012;
    let error = v1::Error { code, kind: v1::ErrorKind::NotFound.into(), ..v1::Error::default() };
    rejected.partition.as_mut().unwrap().error = Some(error);
    let FetchOutput::ReaderEvent(ReaderEvent::PartitionClosed { error, .. }) =
        session.handle_response(rejected)
    else {
        panic!("refused")
    };
    assert_eq!(error.map(|error| error.code), Some(1012));
    assert!(session.positions.is_empty());
}

#[tokio::test]
async fn close_reports_the_next_offset_unless_it_is_stale() {
    let mut session = session();
    open(&mut session, 2, 0);
    assert!(matches!(session.handle_response(message(0, 3, 1)), FetchOutput::Item(_)));
    let effects = session.handle_command(ReaderCommand::Close { key: key(), generation: 2 });
    assert!(matches!(
        effects.event,
        Some(ReaderEvent::PartitionClosed { next: 3, error: None, .. })
    ));
    assert!(
        session
            .handle_command(ReaderCommand::Close { key: key(), generation: 2 })
            .request
            .is_none()
    );
}

/// If the task that fetches from a node cannot connect, it must report all its partitions as
/// closed. Otherwise the consumer would never fetch them again.
#[tokio::test]
async fn a_reader_that_cannot_connect_reports_all_partitions() {
    // Bound but not listening: connections are refused, and no other process can take the port.
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = refusing.local_addr().unwrap().to_string();
    let options = crate::Options::bootstrap(&[address.as_str()]);
    let (commands, receiver) = mpsc::channel(READER_COMMANDS_MAX);
    let (events, mut event_rx) = mpsc::channel(READER_COMMANDS_MAX);
    let (items, _items) = mpsc::channel(1);
    let reader = Reader {
        client: Client::new(options).unwrap(),
        address: Arc::from(address),
        id: 0,
        options: ConsumerOptions::default(),
        commands: receiver,
        events,
        items,
    };
    let (closed, open): (PartitionKey, PartitionKey) = ((Arc::from("t"), 0), (Arc::from("t"), 1));
    for key in [&closed, &open] {
        commands
            .try_send(ReaderCommand::Open { key: key.clone(), generation: 1, offset: 5 })
            .unwrap();
    }
    commands.try_send(ReaderCommand::Close { key: closed.clone(), generation: 1 }).unwrap();
    reader.run().await;
    let Some(ReaderEvent::PartitionClosed { key, next: 5, error: None, .. }) =
        event_rx.recv().await
    else {
        panic!("expected the closed partition without an error")
    };
    assert_eq!(key, closed);
    let Some(ReaderEvent::PartitionClosed { key, next: 5, error: Some(_), .. }) =
        event_rx.recv().await
    else {
        panic!("expected the open partition with an error")
    };
    assert_eq!(key, open);
    assert!(matches!(event_rx.recv().await, Some(ReaderEvent::Exited { .. })));
}
