//! Tests of fetch sessions.

use std::sync::Arc;

use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_request::ForgottenTopic;

use super::*;

fn partitions(response: &FetchResponse) -> usize {
    assert_eq!(response.error_code, 0);
    response.responses.iter().map(|topic| topic.partitions.len()).sum()
}

#[tokio::test]
async fn a_session_sends_only_changes_and_checks_its_epoch() {
    let (node, mut client) = setup().await;
    let opened = client.call(12, &fetch(0).with_session_epoch(0)).await;
    assert_eq!(partitions(&opened), 1);
    let next = |epoch| fetch(0).with_session_id(opened.session_id).with_session_epoch(epoch);
    let unchanged = |epoch| next(epoch).with_topics(Vec::new());
    assert_eq!(partitions(&client.call(12, &unchanged(1)).await), 0);
    produce_batch(&mut client, 9, batch(&["a"], Compression::None, None)).await;
    assert_eq!(values(&read(&mut client, 12, &unchanged(2)).await).len(), 1);
    assert_eq!(client.call(12, &unchanged(2)).await.error_code, 71);
    assert_eq!(node.connect().await.call(12, &unchanged(3)).await.error_code, 70);
    let forgotten = ForgottenTopic::default().with_topic(topic()).with_partitions(vec![0]);
    let forget = unchanged(3).with_forgotten_topics_data(vec![forgotten]);
    assert_eq!(partitions(&client.call(12, &forget).await), 0);
    assert_eq!(partitions(&client.call(12, &next(4)).await), 1);
    assert_eq!(client.call(12, &next(-1)).await.session_id, 0);
    assert_eq!(client.call(12, &unchanged(5)).await.error_code, 70);
}

#[test]
fn a_full_cache_declines_sessions_until_one_ends() {
    let room = Arc::new(tokio::sync::Semaphore::new(7));
    let open = || {
        let mut session = crate::sessions::fetch::FetchSession::new(&room);
        (session.begin(&mut fetch(0).with_session_epoch(0), false), session)
    };
    let first = open();
    assert_eq!((first.0, open().0), (Ok(1), Ok(0)));
    drop(first);
    assert_eq!(open().0, Ok(1));
}

#[test]
fn one_session_cannot_fill_the_cache() {
    let room = Arc::new(tokio::sync::Semaphore::new(crate::sessions::fetch::PARTITIONS_MAX));
    for (count, id) in [(20_000, 1), (30_000, 0)] {
        let mut request = fetch(0).with_session_epoch(0);
        let all = &mut request.topics[0].partitions;
        *all = (0..count).map(|index| all[0].clone().with_partition(index)).collect();
        let mut session = crate::sessions::fetch::FetchSession::new(&room);
        assert_eq!(session.begin(&mut request, false), Ok(id));
    }
}
