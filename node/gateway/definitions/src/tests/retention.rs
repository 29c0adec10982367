//! The default retention of a topic depends on how it was created.

use kontiki_broker::topics::NewTopic;

use super::*;

const WEEK_MS: i64 = 604_800_000;
const FILE: &str = "topic = [
    { name = 'kafka', settings.compaction_spares_recent = true },
    { name = 'native', kafka_configs.'segment.ms' = 60000 },
]";

/// Returns a cluster with the objects of [`FILE`]. The first topic's default is that of the topics
/// of earlier releases.
async fn with_both_topics() -> Session {
    let session = start().await;
    let (topic, settings, validate_only, if_not_exists) = ("kafka".into(), [].into(), false, false);
    let new =
        NewTopic { topic, partitions: 1, settings, validate_only, if_not_exists, queue: None };
    session.create_topic_with_configs(new, [].into()).await.unwrap();
    assert_eq!(converge(&session, &texts(FILE), None).await.len(), 1);
    session
}

async fn retentions(session: &Session) -> [i64; 2] {
    let catalog = copy(session).await.unwrap();
    ["kafka", "native"].map(|name| catalog.topic_named(name).unwrap().settings().retention_ms)
}

#[tokio::test(start_paused = true)]
async fn a_file_without_a_retention_returns_to_the_default_of_each_topic() {
    let session = with_both_topics().await;
    assert_eq!(retentions(&session).await, [WEEK_MS, -1]);
    let limited = FILE.replace(" }", ", settings.retention_ms = '30d' }");
    converge(&session, &texts(&limited), None).await;
    assert_eq!(retentions(&session).await, [2_592_000_000; 2]);
    let changes = converge(&session, &texts(FILE), None).await;
    assert_eq!(Vec::from_iter(changes.iter().map(|it| it.report.data_loss.len())), [1, 0]);
    assert_eq!(retentions(&session).await, [WEEK_MS, -1]);
}

#[tokio::test(start_paused = true)]
async fn an_export_keeps_the_retention_and_changes_nothing_in_its_own_cluster() {
    let (first, second) = (with_both_topics().await, start().await);
    let file = exported(&first).await;
    assert!(converge(&first, &file, None).await.is_empty());
    converge(&second, &file, None).await;
    assert_eq!(retentions(&second).await, [WEEK_MS, -1]);
    assert_eq!(exported(&second).await, file);
}
