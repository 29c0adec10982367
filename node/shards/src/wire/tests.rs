//! Frozen encodings of reads between nodes: nodes of different releases must stay compatible.

use super::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn requests() -> [(Request, &'static str); 3] {
    let parts = vec![
        FetchPart { partition: 1, offset: 2, max_bytes: 3 },
        FetchPart { partition: u64::MAX, offset: 300, max_bytes: 70_000 },
    ];
    let fetch =
        Fetch { partitions: parts, min_bytes: 4, max_bytes: 5, wait_ms: 6, isolation: None };
    let queries = [OffsetSpec::Earliest, OffsetSpec::Latest, OffsetSpec::Timestamp(-1)];
    let queries = queries.into_iter().map(|at| OffsetQuery { partition: 7, at }).collect();
    [
        (Request::Fetch(fetch), "01820081848283010203831bffffffffffffffff19012c1a00011170040506"),
        (Request::Offsets(queries), "018201818382078200808207820180820782028120"),
        (Request::Sizes(vec![8, 9]), "01820281820809"),
    ]
}

fn responses() -> [(Response, &'static str); 3] {
    // The expected bytes contain this exact text, so it is spelled out in case the wording changes.
    let detail = "this node doesn't lead it: ask node 3".to_owned();
    let error = Error { detail, ..Error::not_leader("it", Some(NodeId(3))) };
    let fetched = Fetched {
        high_watermark: 1,
        log_start_offset: 2,
        leader_epoch: 3,
        next_offset: 4,
        batches: 5,
        ..Fetched::default()
    };
    let found = Found {
        offset: Some(1),
        timestamp_ms: None,
        leader_epoch: 2,
        last_stable_offset: None,
        counted: None,
    };
    let size = Size {
        log_start_offset: 1,
        high_watermark: 2,
        bytes: 3,
        last_stable_offset: None,
        jumps: Jumps::default(),
    };
    [
        (
            Response::Fetched(vec![FetchedPart::Done(fetched), Err(error).into()]),
            "01820081828200818501020304058201818507190406782574686973206e6f646520\
             646f65736e2774206c6561642069743a2061736b206e6f646520330300",
        ),
        (Response::Offsets(vec![FoundPart::Done(found)]), "01820181818200818301f602"),
        (Response::Sizes(vec![SizePart::Done(size)]), "018202818182008183010203"),
    ]
}

#[test]
fn request_encodings_are_frozen() {
    let encoded = requests().map(|(request, frozen)| {
        let bytes = request.encode();
        assert_eq!(Request::decode(&bytes), Ok(request));
        (hex(&bytes), frozen)
    });
    let (encoded, frozen): (Vec<_>, Vec<_>) = encoded.into_iter().unzip();
    assert_eq!(encoded, frozen);
}

#[test]
fn response_encodings_are_frozen() {
    let encoded = responses().map(|(response, frozen)| {
        let bytes = response.encode();
        assert_eq!(Response::decode(&bytes), Ok(response));
        (hex(&bytes), frozen)
    });
    let (encoded, frozen): (Vec<_>, Vec<_>) = encoded.into_iter().unzip();
    assert_eq!(encoded, frozen);
}

#[test]
fn isolation_encodings_are_frozen() {
    for (isolation, number) in [(Isolation::Committed, "01"), (Isolation::Filtered, "02")] {
        let (partitions, isolation) = (Vec::new(), Some(isolation));
        let request =
            Request::Fetch(Fetch { partitions, min_bytes: 4, max_bytes: 5, wait_ms: 6, isolation });
        assert_eq!(hex(&request.encode()), format!("018200818580040506{number}"));
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    let (last_stable_offset, aborted) = (Some(7), Some(vec![(8, 9)]));
    let fetched = Fetched { last_stable_offset, aborted, ..Fetched::default() };
    let response = Response::Fetched(vec![FetchedPart::Done(fetched)]);
    assert_eq!(
        hex(&response.encode()),
        "0182008181820081870000000000 07 81820809".replace(' ', "")
    );
    assert_eq!(Response::decode(&response.encode()), Ok(response));
}

#[test]
fn redrive_encodings_are_frozen() {
    let request = Request::Redrives(7);
    assert_eq!(hex(&request.encode()), "01820b8107");
    assert_eq!(Request::decode(&request.encode()), Ok(request));
    // An empty list suffices: the encoding of a redrive itself is tested in the crate that defines
    // it.
    let response = Response::Redrives(Vec::new());
    assert_eq!(hex(&response.encode()), "01820b8180");
    assert_eq!(Response::decode(&response.encode()), Ok(response));
}

#[test]
fn transaction_envelopes_are_frozen() {
    let (request, response) = (Request::Transaction(vec![7]), Response::Transaction(vec![8]));
    assert_eq!([hex(&request.encode()), hex(&response.encode())], ["01820d814107", "01820d814108"]);
    assert_eq!(Request::decode(&request.encode()), Ok(request));
    assert_eq!(Response::decode(&response.encode()), Ok(response));
}

#[test]
fn receive_encodings_are_frozen() {
    let bytes = [1, 0x82, 3, 0x81, 0x84, 7, 10, 0, 5];
    let receive = Receive { queue: 7, max: 10, lease_ms: 0, wait_ms: 5, ..Receive::default() };
    let request = Request::Receive(receive.clone());
    assert_eq!(Request::decode(&bytes), Ok(request.clone()));
    assert_eq!(request.encode(), &bytes[..]);
    let named = Receive { consumer: Some("a".to_owned()), priority: Some(-1), ..receive };
    let bytes = Request::Receive(named.clone()).encode();
    assert_eq!(hex(&bytes), "018203818607 0a0005616120".replace(' ', ""));
    assert_eq!(Request::decode(&bytes), Ok(Request::Receive(named)));
    let consumer = Consumer {
        queue: 7,
        consumer: "a".to_owned(),
        event: ConsumerEvent::Disconnected,
        attachment: None,
    };
    assert_eq!(
        hex(&Request::Consumer(consumer).encode()),
        "01820681830761618201 80".replace(' ', "")
    );
}

#[test]
fn reserved_fields_are_encoded_as_null() {
    let receive = Receive { is_renewed: Some(true), ..Receive::default() };
    assert_eq!(hex(&encode(&receive)), format!("019200000000{}f5", "f6".repeat(13)));
    assert_eq!(decode::<Receive>(&encode(&receive)), Ok(receive));
}

#[test]
fn a_partition_error_round_trips() {
    let not_leader = Error::not_leader("it", Some(NodeId(3)));
    let error = Error { retry_after_ms: 5, resume_at: Some(7), ..not_leader };
    assert_eq!(Error::from(PartFailure::from(error.clone())), error);
}

#[test]
fn truncated_or_overlong_requests_are_rejected() {
    let (request, _) = requests().into_iter().next().expect("three");
    let bytes = request.encode();
    for length in 0..bytes.len() {
        assert!(Request::decode(&bytes[..length]).is_err(), "{length} bytes");
    }
    let longer = [&bytes[..], &[0]].concat();
    assert!(Request::decode(&longer).is_err());
}

/// The requests and responses of subscriptions.
fn selections() -> (Vec<Request>, Vec<Response>) {
    use kontiki_state::filter::{FilterText, Language};
    let filter = FilterText { language: Language::PolicyOnBody, text: "{}".to_owned() };
    let partitions = vec![SelectPart { partition: 1, offset: 300 }];
    let all = Select { partitions, filter: None, max_bytes: 4, wait_ms: 5, ..Select::default() };
    let some = Select { filter: Some(filter), ..all.clone() };
    let attach =
        |action| Request::Attach(Attach { subscription: 7, session: [9; 16], node: 2, action });
    let positions = Positions { subscription: 7, partitions: vec![1, 2] };
    let mut requests =
        vec![Request::Select(all), Request::Select(some), Request::Positions(positions)];
    let actions =
        [AttachAction::Begin, AttachAction::TakeOver, AttachAction::Renew, AttachAction::End];
    requests.extend(actions.map(attach));
    let done = SelectedRecords {
        partition: 1,
        next_offset: 2,
        end_offset: 3,
        batches: vec![vec![], vec![0, 300]],
        unmatched: 4,
        failed: 5,
        ..SelectedRecords::default()
    };
    // The expected bytes contain this exact text, so it is spelled out in case the wording changes.
    let detail = "this node is stopping; nothing was done: ask another node".to_owned();
    let error = Error { detail, ..Error::stopping() };
    let failed = SelectedPart::Failed { partition: 1, failed: error.into() };
    let responses = vec![
        Response::Selected(vec![SelectedPart::Done(done), failed]),
        Response::Positions(vec![None, Some(300)]),
        Response::Attached(AttachResponse { other: None, generation: None }),
        Response::Attached(AttachResponse { other: Some(3), generation: None }),
        Response::Attached(AttachResponse { other: None, generation: Some(300) }),
    ];
    (requests, responses)
}

#[test]
fn subscription_encodings_are_frozen() {
    let (requests, responses) = selections();
    let mut encoded = Vec::new();
    for request in requests {
        let bytes = request.encode();
        assert_eq!(Request::decode(&bytes), Ok(request));
        encoded.push(hex(&bytes));
    }
    for response in responses {
        let bytes = response.encode();
        assert_eq!(Response::decode(&bytes), Ok(response));
        encoded.push(hex(&bytes));
    }
    let frozen: Vec<&str> = include_str!("frozen.txt").lines().collect();
    assert_eq!(encoded, frozen, "{}", encoded.join("\n"));
}

#[test]
fn waits_for_replicas_and_feeds_are_frozen() {
    let requests =
        [(Request::Replicated(3, 4), "01821828820304"), (Request::FeedDemand(7), "018218348107")];
    for (request, frozen) in requests {
        assert_eq!(hex(&request.encode()), frozen);
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    assert_eq!(hex(&Response::Replicated(true).encode()), "0182182881f5");
}

/// The requests that the tests above do not cover. Each encoding has the version, the variant's
/// number, and its fields.
fn other_requests() -> Vec<(Request, &'static str)> {
    let read_events = |partition| Request::ReadEvents(vec![7], 8, partition, None);
    let positions = Positions { subscription: 7, partitions: vec![8] };
    let digests =
        DigestQuery { partition: 1, attempt: 2, sequence: 3, start: vec![4], end: vec![5] };
    vec![
        (Request::Peek(Peek { queue: 7, from: 8, max: 9 }), "01 8204 8183070809"),
        (Request::Queues(vec![7]), "01 8205 818107"),
        (Request::Group(vec![7], true), "01 820c 824107f5"),
        (Request::AppendEvents(vec![7]), "01 820e 814107"),
        (read_events(Some(9)), "01 820f 8341070809"),
        (read_events(None), "01 820f 82410708"),
        (Request::Lookup(vec![7]), "01 8210 814107"),
        (Request::FeedPauses(positions), "01 8211 8182078108"),
        (Request::Tracking(vec![7]), "01 8212 814107"),
        (call::GatewayHeartbeat(7, 8).into_message(), "01 8213 820708"),
        (call::PurgeRefused(7, 8).into_message(), "01 8216 820708"),
        (call::SkipDamaged(7, 8).into_message(), "01 8217 820708"),
        (Request::CopiedBytes(7), "01 821818 8107"),
        (Request::CopiedRanges(digests), "01 821819 818501020341044105"),
        (Request::EventVisibility(vec![7]), "01 82181e 814107"),
        (Request::Expiring(vec![7]), "01 82182f 818107"),
        (Request::CheckLeases(7, vec![(8, 9)]), "01 821835 820781820809"),
    ]
}

/// Like [`other_requests`], for responses.
fn other_responses() -> Vec<(Response, &'static str)> {
    let skipped = Skipped { first_offset: 7, last_offset: 8, records: 9 };
    vec![
        (Response::Received(Vec::new()), "01 8203 8180"),
        (Response::Peeked(Vec::new(), Some(7)), "01 8204 828007"),
        (Response::Peeked(Vec::new(), None), "01 8204 8180"),
        (Response::Queues(Vec::new()), "01 8205 8180"),
        (Response::Recorded, "01 8206 80"),
        (Response::Group(vec![7]), "01 820c 814107"),
        (Response::Events(vec![7]), "01 820e 814107"),
        (Response::Lookup(vec![7]), "01 8210 814107"),
        (Response::FeedPauses(vec!["a".to_owned()], vec![7]), "01 8211 828161618107"),
        (Response::Tracking(vec![7]), "01 8212 814107"),
        (Response::GatewayConsumers(Some(vec![(7, 8)])), "01 8213 8181820708"),
        (Response::GatewayConsumers(None), "01 8213 80"),
        (Response::ConsumerStored { released: 7 }, "01 8214 8107"),
        (Response::Purged(7, true), "01 8216 8207f5"),
        (Response::Skipped(skipped), "01 8217 8183070809"),
        (Response::CopiedBytes(Some(7)), "01 821818 8107"),
        (Response::CopiedBytes(None), "01 821818 80"),
        (Response::CopiedRanges(Vec::new()), "01 821819 8180"),
        (Response::Expiring(vec![7]), "01 82182f 818107"),
        (Response::LeasesEnded(vec![true]), "01 821835 8181f5"),
    ]
}

#[test]
fn all_other_encodings_are_frozen() {
    for (request, frozen) in other_requests() {
        assert_eq!(hex(&request.encode()), frozen.replace(' ', ""), "{request:?}");
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    for (response, frozen) in other_responses() {
        assert_eq!(hex(&response.encode()), frozen.replace(' ', ""), "{response:?}");
        assert_eq!(Response::decode(&response.encode()), Ok(response));
    }
}

#[test]
fn only_long_polls_wait() {
    let [(fetch, _), ..] = requests();
    let long_polls = [
        fetch,
        Request::Receive(Receive::default()),
        Request::Select(Select::default()),
        Request::ReadEvents(Vec::new(), 1, None, None),
        Request::Replicated(1, 2),
    ];
    for mut request in long_polls {
        request.set_wait_ms(300);
        assert_eq!(request.wait_ms(), 300, "{request:?}");
    }
    let mut request = Request::Redrives(7);
    request.set_wait_ms(300);
    assert_eq!((request.wait_ms(), request), (0, Request::Redrives(7)));
}

#[test]
fn requests_that_are_not_idempotent_are_not_repeated() {
    assert!(!Request::Receive(Receive::default()).is_repeatable());
    assert!(!Request::AppendEvents(Vec::new()).is_repeatable());
    assert!(!Request::SkipDamaged(7, 8).is_repeatable());
    assert!(!Request::Group(Vec::new(), true).is_repeatable());
    assert!(Request::Group(Vec::new(), false).is_repeatable());
}
