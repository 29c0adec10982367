//! Tests of the reader's handling of commands and fetch responses.

use kontiki_records::{BatchBuilder, Compression};

use super::*;

fn session() -> Session {
    Session::new(&ConsumerOptions { credit_bytes: 4_000, ..ConsumerOptions::default() })
}

fn key() -> Key {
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

fn open(session: &mut Session, generation: u64, offset: u64) {
    let told = session.obey(Order::Open { key: key(), generation, offset });
    assert!(told.request.is_some() && told.event.is_none());
}

#[tokio::test]
async fn records_come_with_the_offset_to_go_on_at() {
    let mut session = session();
    open(&mut session, 1, 12);
    let Taken::Item(item) = session.take(message(10, 5, 500)) else { panic!("records") };
    let Item::Fetched { fetched, generation, used, .. } = *item else { panic!("records") };
    assert_eq!((generation, used, fetched.next_offset), (1, 500, 15));
    assert_eq!(fetched.records.len(), 3);
    assert_eq!(session.grant_returned(), None, "the records are not consumed yet");
}

#[tokio::test]
async fn credit_comes_back_for_what_nobody_will_take() {
    let mut session = session();
    assert!(matches!(session.take(message(0, 1, 600)), Taken::Nothing), "not opened");
    assert_eq!(session.grant_returned(), None, "less than a quarter");
    open(&mut session, 1, 50);
    assert!(matches!(session.take(message(0, 5, 600)), Taken::Nothing), "fetched before the seek");
    let granted = session.grant_returned().unwrap().request;
    assert_eq!(granted, Some(Request::Credit(Credit { bytes: 1_200 })));
    assert_eq!(session.grant_returned(), None);
}

#[tokio::test]
async fn a_gap_and_an_error_put_the_partition_off() {
    let mut session = session();
    open(&mut session, 4, 7);
    let Taken::Event(Event::Off { generation, next, error, .. }) = session.take(message(9, 1, 1))
    else {
        panic!("expected the gap to close the partition")
    };
    assert_eq!((generation, next), (4, 7));
    assert!(error.is_some_and(|error| error.is_retriable()));
    open(&mut session, 5, 7);
    let mut refused = message(7, 1, 0);
    let code = 1012;
    let error = v1::Error { code, kind: v1::ErrorKind::NotFound.into(), ..v1::Error::default() };
    refused.partition.as_mut().unwrap().error = Some(error);
    let Taken::Event(Event::Off { error, .. }) = session.take(refused) else { panic!("refused") };
    assert_eq!(error.map(|error| error.code), Some(1012));
    assert!(session.readings.is_empty());
}

#[tokio::test]
async fn a_close_says_where_it_had_come_to_unless_it_is_outdated() {
    let mut session = session();
    open(&mut session, 2, 0);
    assert!(matches!(session.take(message(0, 3, 1)), Taken::Item(_)));
    let told = session.obey(Order::Close { key: key(), generation: 2 });
    assert!(matches!(told.event, Some(Event::Off { next: 3, error: None, .. })));
    assert!(session.obey(Order::Close { key: key(), generation: 2 }).request.is_none());
}

/// The driver never fetches a partition again unless the reader reports it as closed.
#[tokio::test]
async fn a_reader_that_cannot_connect_reports_what_was_closed_meanwhile() {
    // Bound but not listening: connections are refused, and no other process can take the port.
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = refusing.local_addr().unwrap().to_string();
    let options = crate::Options::bootstrap(&[address.as_str()]);
    let (orders, receiver) = mpsc::channel(ORDERS_MAX);
    let (events, mut told) = mpsc::channel(ORDERS_MAX);
    let (items, _items) = mpsc::channel(1);
    let reader = Reader {
        client: Client::new(options).unwrap(),
        address: Arc::from(address),
        id: 0,
        options: ConsumerOptions::default(),
        orders: receiver,
        events,
        items,
    };
    let (closed, open): (Key, Key) = ((Arc::from("t"), 0), (Arc::from("t"), 1));
    for key in [&closed, &open] {
        orders.try_send(Order::Open { key: key.clone(), generation: 1, offset: 5 }).unwrap();
    }
    orders.try_send(Order::Close { key: closed.clone(), generation: 1 }).unwrap();
    reader.run().await;
    let Some(Event::Off { key, next: 5, error: None, .. }) = told.recv().await else {
        panic!("expected the closed partition without an error")
    };
    assert_eq!(key, closed);
    let Some(Event::Off { key, next: 5, error: Some(_), .. }) = told.recv().await else {
        panic!("expected the open partition with an error")
    };
    assert_eq!(key, open);
    assert!(matches!(told.recv().await, Some(Event::Gone { .. })));
}
