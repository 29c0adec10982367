//! Finding messages by their ids, and the processing figures of queues.

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_events::store_name;
use kontiki_proto::v1;
use kontiki_shards::boxed;
use kontiki_tracking::{Visibility, processing};

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Finds a message, record or event in the queues and topics that the client may read. Other
    /// queues, groups and subscriptions are named only if the client may describe them.
    ///
    /// # Errors
    /// The query is invalid, or names a topic that does not exist or that the client may not read.
    #[boxed]
    pub async fn find_message(
        &self,
        query: v1::FindMessageRequest,
    ) -> Result<v1::FindMessageResponse, Error> {
        let (caller, verb) = (&self.caller, Verb::FindMessage);
        let call = caller.start(verb, "")?;
        let call = call.ensure(if query.topic.is_empty() && query.stream.is_empty() {
            caller.client.require_current_rights()
        } else {
            caller.authorize_for(verb, Right::Read, Kind::Topic, store_name(&query.topic))
        })?;
        let visible = Visibility {
            readable_queues: caller.visible(Right::Browse, &[Kind::Queue]),
            readable_topics: caller.visible(Right::Read, &[Kind::Topic]),
            queues: caller.visible(Right::Describe, &[Kind::Queue]),
            groups: caller.visible(Right::Describe, &[Kind::Group]),
            subscriptions: caller.visible(Right::Describe, &[Kind::Subscription]),
        };
        let result = self.services.tracking.find(&query, &visible).await;
        call.finish(result)
    }

    /// Returns how many of a queue's messages were sent, processed and failed.
    #[boxed]
    pub async fn describe_processing(
        &self,
        queue: &str,
    ) -> Result<v1::DescribeProcessingResponse, Error> {
        let call = self.caller.start(Verb::DescribeProcessing, queue)?;
        let result = self.services.queues.describe_queue(queue).await;
        call.finish(result.map(|description| processing(&description.totals)))
    }
}
