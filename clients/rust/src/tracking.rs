//! Finds messages by their ids, and returns the processing figures of queues.

use kontiki_proto::v1;
use v1::tracking_client::TrackingClient;

use crate::client::RetryPolicy::Always;
use crate::security::Channel;
use crate::{Client, Error};

impl Client {
    /// Finds a message, record or event by its id, and reports what happened to it. The response is
    /// empty if nothing has the id.
    ///
    /// # Errors
    /// Returns the node's error if the request is rejected, or UNAVAILABLE if no node can serve it
    /// within `retry_timeout_ms`.
    pub async fn find_message(
        &self,
        request: v1::FindMessageRequest,
    ) -> Result<v1::FindMessageResponse, Error> {
        let bytes_max = self.options().message_bytes_max;
        let send = |channel: Channel, request| async move {
            let mut service = TrackingClient::new(channel).max_decoding_message_size(bytes_max);
            service.find_message(request).await
        };
        self.call(Always).custom(request, send).await
    }

    /// Returns how many of a queue's messages were sent, processed and failed.
    ///
    /// # Errors
    /// Same as [`find_message`](Self::find_message).
    pub async fn describe_processing(
        &self,
        queue: &str,
    ) -> Result<v1::DescribeProcessingResponse, Error> {
        let request = v1::DescribeProcessingRequest { queue: queue.to_owned() };
        let send = |channel: Channel, request| async move {
            TrackingClient::new(channel).describe_processing(request).await
        };
        self.call(Always).custom(request, send).await
    }
}
