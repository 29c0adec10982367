//! `Join`: one task per group member. Requests are processed sequentially, because another member
//! may read a partition as soon as it is released.

use futures_util::{Stream, StreamExt as _};
use kontiki_broker::groups::membership::{Membership, News};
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
const ANSWERS_MAX: usize = 4;

type Answers = mpsc::Sender<Result<v1::JoinGroupResponse, Status>>;

/// The way in which a client ended its stream.
enum End {
    /// The client asked to leave the group.
    Leaves,
    /// The client disconnected and may reconnect.
    Gone,
}

pub(super) fn serve(
    service: Service,
    host: String,
    requests: Streaming<v1::JoinGroupRequest>,
) -> ReceiverStream<Result<v1::JoinGroupResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWERS_MAX);
    tokio::spawn(async move {
        if let Err(error) = run(&service, host, requests, &answers).await {
            // The client may have disconnected.
            let _ = answers.send(Err(service.status(error))).await;
        }
    });
    ReceiverStream::new(receiver)
}

async fn run(
    service: &Service,
    host: String,
    mut requests: Streaming<v1::JoinGroupRequest>,
    answers: &Answers,
) -> Result<(), Error> {
    let first = tokio::select! {
        first = requests.message() => first,
        () = answers.closed() => return Ok(()),
        error = service.session.ended() => return Err(error),
    };
    let Ok(Some(mut first)) = first else { return Ok(()) };
    let wanted = first.member.take();
    let wanted = wanted.ok_or_else(|| {
        Error::invalid("member", "absent", "the group to join, in the first message")
    })?;
    let mut member = service.session.join_group(wire::join(wanted, host)?)?;
    let ended = tokio::select! {
        biased;
        error = service.session.ended() => Err(error),
        ended = follow(service, &mut member, requests, answers) => ended,
    };
    match ended {
        Ok(End::Leaves) => member.leave().await,
        Ok(End::Gone) => {
            member.linger();
            Ok(())
        }
        // The session timed out, so leave without waiting for the client to reconnect.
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

/// Serves the member until the client leaves or disconnects, or the group removes it.
async fn follow(
    service: &Service,
    member: &mut Membership,
    requests: impl Stream<Item = Result<v1::JoinGroupRequest, Status>> + Send,
    answers: &Answers,
) -> Result<End, Error> {
    tokio::pin!(requests);
    let bytes_max = service.options.answer_bytes_max;
    loop {
        let told = async {
            // The client has disconnected; the `closed` branch handles that.
            let Ok(permit) = answers.reserve().await else { return std::future::pending().await };
            Ok::<_, Error>((permit, member.next().await?))
        };
        tokio::select! {
            request = requests.next() => match request {
                Some(Ok(request)) => {
                    let leaves = request.leave;
                    take(service, member, request, answers).await?;
                    if leaves {
                        return Ok(End::Leaves);
                    }
                }
                Some(Err(_)) | None => return Ok(End::Gone),
            },
            told = told => {
                let (permit, news) = told?;
                let mut said = match news {
                    News::Still => vec![v1::JoinGroupResponse::default()],
                    News::Assigned(assignment) => wire::assignment(assignment, bytes_max),
                }.into_iter();
                if let Some(first) = said.next() {
                    permit.send(Ok(first));
                }
                for more in said {
                    if answers.send(Ok(more)).await.is_err() {
                        return Ok(End::Gone);
                    }
                }
            }
            () = answers.closed() => return Ok(End::Gone),
        }
    }
}

async fn take(
    service: &Service,
    member: &mut Membership,
    request: v1::JoinGroupRequest,
    answers: &Answers,
) -> Result<(), Error> {
    let v1::JoinGroupRequest { member: again, commit, commit_id, released, .. } = request;
    if again.is_some() {
        let expected = "no value after the first message (open a new stream to join again)";
        return Err(Error::invalid("member", "set", expected));
    }
    if !commit.is_empty() {
        let offsets = commit.into_iter().map(wire::offset).collect();
        let failures = self::commit(service, member, offsets).await;
        let committed = Some(Committed { commit_id, failures });
        // A disconnect is detected by the caller's loop.
        let _ = answers.send(Ok(v1::JoinGroupResponse { committed, assignment: None })).await;
    }
    member.release(released.into_iter().map(wire::place));
    // Restart the session timeout, so that the time spent on this request does not count.
    member.heard();
    Ok(())
}

/// Commits offsets of partitions that the member owns, and returns the failures.
async fn commit(service: &Service, member: &mut Membership, offsets: Vec<Offset>) -> Vec<Failure> {
    let mut failures = Vec::new();
    let mut fail = |(topic, partition): (String, u32), error: Error| {
        failures.push(Failure { topic, partition, error: Some(service.error(error)) });
    };
    let mut its_own = Vec::with_capacity(offsets.len());
    for offset in offsets {
        match member.check(&offset.topic, offset.partition) {
            Ok(()) => its_own.push(offset),
            Err(error) => fail((offset.topic, offset.partition), error),
        }
    }
    if its_own.is_empty() {
        return failures;
    }
    let places: Vec<(String, u32)> =
        its_own.iter().map(|one| (one.topic.clone(), one.partition)).collect();
    let (group, by) = (member.group().to_owned(), member.committer());
    match service.session.commit_offsets(&group, by, its_own, Routing::Forward).await {
        Ok(done) => {
            for (place, done) in places.into_iter().zip(done) {
                done.err().into_iter().for_each(|error| fail(place.clone(), error));
            }
        }
        Err(error) => places.into_iter().for_each(|place| fail(place, error.clone())),
    }
    failures
}
