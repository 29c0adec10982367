//! Pairs each request to a shard's leader with its response type. A service that embeds its own
//! messages in a [`Request`] has its own table.

use kontiki_state::queue::RedriveTask;

use super::{DeliveredMessage, Request, Response};
use crate::error::Error;

/// A request that names its response type. See [`peer_requests!`](crate::peer_requests).
pub trait PeerRequest<Message = Request> {
    /// The content of a successful response.
    type Response;

    /// Returns the message to send.
    fn into_message(self) -> Message;

    /// Extracts the content of a response.
    ///
    /// # Errors
    /// The response belongs to another kind of request, or cannot be decoded.
    fn parse(response: Response) -> Result<Self::Response, Error>;
}

/// Declares tuple structs that implement [`PeerRequest`].
///
/// The header names the type of the messages, and unpacks a [`Response`]. Each row has the form
/// `Name(fields) -> Content = message, pattern => content;`, whose pattern matches the unpacked
/// response.
#[macro_export]
macro_rules! peer_requests {
    (
        into $message:ty, from $outer:pat => $unpacked:expr;
        $($vis:vis $name:ident($($field:ident: $kind:ty),*) -> $response:ty =
            $request:expr, $inner:pat => $content:expr;)+
    ) => {$(
        $vis struct $name($(pub $kind),*);

        impl $crate::wire::PeerRequest<$message> for $name {
            type Response = $response;

            fn into_message(self) -> $message {
                let Self($($field),*) = self;
                $request
            }

            #[allow(irrefutable_let_patterns)]
            fn parse(response: $crate::wire::Response) -> Result<Self::Response, $crate::Error> {
                let detail = concat!("unexpected response to the request ", stringify!($name));
                let $outer = response else { return Err($crate::Error::internal(detail)) };
                let $inner = $unpacked else { return Err($crate::Error::internal(detail)) };
                Ok($content)
            }
        }
    )+};
}

peer_requests! {
    into Request, from response => response;

    pub Fetch(fetch: super::Fetch) -> Vec<super::FetchedPart> =
        Request::Fetch(fetch), Response::Fetched(parts) => parts;
    pub Offsets(queries: Vec<super::OffsetQuery>) -> Vec<super::FoundPart> =
        Request::Offsets(queries), Response::Offsets(parts) => parts;
    pub Sizes(partitions: Vec<u64>) -> Vec<super::SizePart> =
        Request::Sizes(partitions), Response::Sizes(parts) => parts;
    pub CopiedBytes(partition: u64) -> Option<u64> =
        Request::CopiedBytes(partition), Response::CopiedBytes(bytes) => bytes;
    pub Expiring(partitions: Vec<u64>) -> Vec<u64> =
        Request::Expiring(partitions), Response::Expiring(counts) => counts;
    pub CopiedRanges(query: super::DigestQuery) -> Vec<super::RangeDigest> =
        Request::CopiedRanges(query), Response::CopiedRanges(ranges) => ranges;
    pub Select(select: super::Select) -> Vec<super::SelectedPart> =
        Request::Select(select), Response::Selected(parts) => parts;
    pub Positions(query: super::Positions) -> Vec<Option<u64>> =
        Request::Positions(query), Response::Positions(offsets) => offsets;
    pub Attach(attach: super::Attach) -> super::AttachResponse =
        Request::Attach(attach), Response::Attached(attached) => attached;
    pub FeedPauses(query: super::Positions) -> (Vec<String>, Vec<u64>) =
        Request::FeedPauses(query),
        Response::FeedPauses(reasons, missed) => (reasons, missed);
    pub FeedDemand(feed: u64) -> () = Request::FeedDemand(feed), Response::Recorded => ();
    pub Receive(receive: super::Receive) -> Vec<DeliveredMessage> =
        Request::Receive(receive), Response::Received(messages) => messages;
    pub Peek(peek: super::Peek) -> (Vec<DeliveredMessage>, Option<u64>) =
        Request::Peek(peek), Response::Peeked { messages, next } => (messages, next);
    pub Queues(queues: Vec<u64>) -> Vec<super::QueuePart> =
        Request::Queues(queues), Response::Queues(parts) => parts;
    pub Redrives(queue: u64) -> Vec<(u64, RedriveTask)> =
        Request::Redrives(queue), Response::Redrives(tasks) => tasks;
    pub CheckLeases(queue: u64, leases: Vec<(u64, u64)>) -> Vec<bool> =
        Request::CheckLeases(queue, leases), Response::LeasesEnded(ended) => ended;
    pub PurgeRefused(queue: u64, before: u64) -> (u64, bool) =
        Request::PurgeRefused { queue, before },
        Response::Purged { removed, more } => (removed, more);
    pub SkipDamaged(partition: u64, offset: u64) -> super::Skipped =
        Request::SkipDamaged { partition, offset }, Response::Skipped(skipped) => skipped;
    pub Replicated(replicas: u32, wait_ms: u32) -> bool =
        Request::Replicated { replicas, wait_ms }, Response::Replicated(is_stored) => is_stored;
    pub GatewayHeartbeat(gateway: u64, digest: u64) -> Option<Vec<(u64, u64)>> =
        Request::GatewayHeartbeat { gateway, digest }, Response::GatewayConsumers(all) => all;
    // The content is `None` if the leader keeps the queue's consumers only in memory.
    pub Consumer(event: super::Consumer) -> Option<u64> = Request::Consumer(event),
        it => if let Response::ConsumerStored { released } = it { Some(released) } else { None };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{decode, encode};

    peer_requests! {
        into Request, from Response::Lookup(bytes) => decode::<Option<u8>>(&bytes)?;

        Embedded(key: u8) -> u8 = Request::Lookup(encode(&key)), Some(value) => value;
    }

    #[test]
    fn a_request_accepts_only_its_own_response() {
        assert_eq!(Embedded(7).into_message(), Request::Lookup(vec![1, 7]));
        assert_eq!(Embedded::parse(Response::Lookup(vec![1, 8])), Ok(8));
        let unexpected = Err(Error::internal("unexpected response to the request Embedded"));
        assert_eq!(Embedded::parse(Response::Tracking(vec![1, 8])), unexpected);
        assert_eq!(Embedded::parse(Response::Lookup(encode(&None::<u8>))), unexpected);
        assert!(Embedded::parse(Response::Lookup(vec![2, 8])).is_err(), "unknown version");
    }
}
