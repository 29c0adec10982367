//! The `Join` stream, served by one task per group member. It handles requests one at a time, so
//! that a partition's offset is committed before the partition is released to another member.

use futures_util::{Stream, StreamExt as _};
use kontiki_broker::groups::membership::{Membership, MembershipEvent};
use kontiki_broker::groups::offsets::Offset;
use kontiki_broker::{Code, Error, Routing};
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::join_group_response::{Committed, Failure};

use super::wire;
use crate::Service;

/// Maximum number of responses buffered for the client.
const RESPONSES_MAX: usize = 4;

type ResponseSender = mpsc::Sender<Result<v1::JoinGroupResponse, Status>>;

/// The way in which a client ended its stream.
enum StreamEnd {
    /// The client asked to leave the group.
    Left,
    /// The client disconnected and may reconnect.
    Disconnected,
}

pub(super) fn serve(
    service: Service,
    host: String,
    requests: Streaming<v1::JoinGroupRequest>,
) -> ReceiverStream<Result<v1::JoinGroupResponse, Status>> {
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    tokio::spawn(async move {
        if let Err(error) = run(&service, host, requests, &responses).await {
            // The client may have disconnected.
            let _ = responses.send(Err(service.status(error))).await;
        }
    });
    ReceiverStream::new(receiver)
}

async fn run(
    service: &Service,
    host: String,
    mut requests: Streaming<v1::JoinGroupRequest>,
    responses: &ResponseSender,
) -> Result<(), Error> {
    let first = tokio::select! {
        first = requests.message() => first,
        () = responses.closed() => return Ok(()),
        error = service.session.ended() => return Err(error),
    };
    let Ok(Some(mut first)) = first else { return Ok(()) };
    let join_request = first.member.take();
    let join_request = join_request.ok_or_else(|| {
        Error::invalid("member", "absent", "the group to join, in the first message")
    })?;
    let mut member = service.session.join_group(wire::join_from_wire(join_request, host)?)?;
    let ended = tokio::select! {
        biased;
        error = service.session.ended() => Err(error),
        ended = serve_member(service, &mut member, first, requests, responses) => ended,
    };
    match ended {
        Ok(StreamEnd::Left) => member.leave().await,
        Ok(StreamEnd::Disconnected) => {
            member.linger();
            Ok(())
        }
        // The member's session has timed out, so remove it from the group now instead of waiting
        // for it to reconnect.
        Err(error) if error.code == Code::GROUP_UNKNOWN_MEMBER => {
            tokio::spawn(member.leave());
            Err(error)
        }
        Err(error) => {
            member.linger();
            Err(error)
        }
    }
}

/// Serves the member until the client leaves or disconnects, or the group removes it. `first` has
/// the remaining fields of the request that joined.
async fn serve_member(
    service: &Service,
    member: &mut Membership,
    first: v1::JoinGroupRequest,
    requests: impl Stream<Item = Result<v1::JoinGroupRequest, Status>> + Send,
    responses: &ResponseSender,
) -> Result<StreamEnd, Error> {
    // Those fields apply after the join, which is complete with the member's first event.
    let mut awaits_join = first != v1::JoinGroupRequest::default();
    let requests = futures_util::stream::iter([Ok(first)]).chain(requests);
    tokio::pin!(requests);
    let bytes_max = service.options.answer_bytes_max;
    loop {
        let next_event = async {
            // This fails only if the client has disconnected. Never complete then, because the
            // `select!` below handles the disconnect.
            let Ok(permit) = responses.reserve().await else { return std::future::pending().await };
            Ok::<_, Error>((permit, member.next().await?))
        };
        tokio::select! {
            request = requests.next(), if !awaits_join => match request {
                Some(Ok(request)) => {
                    let leaves = request.leave;
                    handle_request(service, member, request, responses).await?;
                    if leaves {
                        return Ok(StreamEnd::Left);
                    }
                }
                Some(Err(_)) | None => return Ok(StreamEnd::Disconnected),
            },
            next_event = next_event => {
                let (permit, event) = next_event?;
                awaits_join = false;
                let mut messages = match event {
                    MembershipEvent::Unchanged => vec![v1::JoinGroupResponse::default()],
                    MembershipEvent::Assigned(assignment) => {
                        wire::assignment_responses(assignment, bytes_max)
                    }
                }.into_iter();
                if let Some(first) = messages.next() {
                    permit.send(Ok(first));
                }
                for more in messages {
                    if responses.send(Ok(more)).await.is_err() {
                        return Ok(StreamEnd::Disconnected);
                    }
                }
            }
            () = responses.closed() => return Ok(StreamEnd::Disconnected),
        }
    }
}

async fn handle_request(
    service: &Service,
    member: &mut Membership,
    request: v1::JoinGroupRequest,
    responses: &ResponseSender,
) -> Result<(), Error> {
    let v1::JoinGroupRequest { member: repeated_join, commit, commit_id, released, .. } = request;
    if repeated_join.is_some() {
        let expected = "no value after the first message (open a new stream to join again)";
        return Err(Error::invalid("member", "set", expected));
    }
    if !commit.is_empty() {
        let offsets = commit.into_iter().map(wire::offset_from_wire).collect();
        let failures = self::commit(service, member, offsets).await?;
        let committed = Some(Committed { commit_id, failures });
        // Ignore a send error: the loop that calls this function notices when the client has
        // disconnected.
        let _ = responses.send(Ok(v1::JoinGroupResponse { committed, assignment: None })).await;
    }
    member.release(released.into_iter().map(wire::partition_from_wire));
    // Restart the member's session timeout, so that it does not expire because this node was slow
    // to handle the request.
    member.renew_session();
    Ok(())
}

/// Commits the offsets of partitions that the member owns. Returns an error for each offset that
/// was not committed.
async fn commit(
    service: &Service,
    member: &mut Membership,
    offsets: Vec<Offset>,
) -> Result<Vec<Failure>, Error> {
    let mut failures = Vec::new();
    let mut fail = |(topic, partition): (String, u32), error: Error| {
        failures.push(Failure { topic, partition, error: Some(service.wire_error(error)) });
    };
    let mut owned = Vec::with_capacity(offsets.len());
    for offset in offsets {
        match member.check_owned(&offset.topic, offset.partition) {
            Ok(()) => owned.push(offset),
            Err(error) => fail((offset.topic, offset.partition), error),
        }
    }
    if owned.is_empty() {
        return Ok(failures);
    }
    let partitions: Vec<(String, u32)> =
        owned.iter().map(|one| (one.topic.clone(), one.partition)).collect();
    let (group, committer) = (member.group().to_owned(), member.committer());
    match service.session.commit_offsets(&group, committer, owned, Routing::Forward).await {
        Ok(outcome) => {
            for (partition, outcome) in partitions.into_iter().zip(outcome) {
                outcome.err().into_iter().for_each(|error| fail(partition.clone(), error));
            }
        }
        // A member that can store no offset must stop. Its next start would skip records.
        Err(error) if error.code == Code::PERMANENT_GROUPS_LIMIT => return Err(error),
        Err(error) => partitions.into_iter().for_each(|partition| fail(partition, error.clone())),
    }
    Ok(failures)
}
