//! Keeps changing the `compression` setting of all other clients' topics, so that their writes,
//! transactions, compaction and reads meet converted batches.
//!
//! Nothing is recorded in the history, because no check may depend on a topic's codec.

use kontiki_client::{Error, v1};
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::Context;

const CODECS: [&str; 6] = ["producer", "none", "gzip", "snappy", "lz4", "zstd"];

pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        // Faults explain a failure, and event stores refuse the setting.
        let topics = Box::pin(list(&mut context)).await.unwrap_or_default();
        for topic in topics {
            if context.stopped() {
                return;
            }
            let _ = Box::pin(alter(&mut context, topic)).await;
            context.pause().await;
        }
        context.pause().await;
    }
}

/// Returns the names of the topics in random order.
async fn list(context: &mut Context) -> Result<Vec<String>, Error> {
    let listed = context.client.admin().list_topics(v1::ListTopicsRequest::default()).await?;
    let topics = listed.topics.into_iter().filter(|it| !it.is_queue);
    let mut names: Vec<String> = topics.map(|it| it.topic).collect();
    names.shuffle(&mut context.rng);
    Ok(names)
}

async fn alter(context: &mut Context, topic: String) -> Result<(), Error> {
    let codec = *CODECS.choose(&mut context.rng).expect("the list is not empty");
    let request = v1::AlterTopicRequest {
        topic,
        set: [("compression".to_owned(), codec.to_owned())].into(),
        ..v1::AlterTopicRequest::default()
    };
    context.client.admin().alter_topic(request).await.map(drop)
}
