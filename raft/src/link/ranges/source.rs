//! The leader's side of a range copy: responds to the follower's requests from one snapshot.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use kontiki_proto::node::SnapshotPart;
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::range_request::Kind;
use kontiki_storage::range::{self, Summary};
use kontiki_storage::{Error, blocking};
use tokio::sync::mpsc;
use tonic::Status;

use super::{decode_range, encode_summary};
use crate::link::snapshot::{PartReader, SendError};
use crate::link::{CopySource, PeerChannel};
use crate::log::transfers::Transfer;
use crate::snapshot::LiveSnapshot;

/// The bytes of rows that one part of range digests covers.
const PAGE_BYTES: usize = 2 << 20;

/// Offers a range copy that starts with `head`, and returns the follower's encoded vote.
pub(in crate::link) async fn serve(
    client: &mut RaftClient<PeerChannel>,
    head: SnapshotPart,
    source: &Arc<CopySource>,
    live: LiveSnapshot,
    transfer: &Transfer,
    on_accepted: impl FnOnce(),
) -> Result<Bytes, SendError> {
    let (parts, mut outgoing) = mpsc::channel(1);
    // Sends fail only after the stream has ended, which reading the next request reports.
    let _ = parts.send(head).await;
    let outgoing = stream::poll_fn(move |context| outgoing.poll_recv(context));
    let mut requests = client.copy_ranges(outgoing).await?.into_inner();
    let (view, space) = (live.view.as_ref(), live.space);
    let mut on_accepted = Some(on_accepted);
    loop {
        let request = requests.message().await?;
        let request = request.ok_or_else(|| Status::aborted("the range copy ended early"))?;
        let kind = request.kind();
        if let Some(on_accepted) = on_accepted.take_if(|_| kind != Kind::Done) {
            on_accepted();
        }
        transfer.set_remaining((kind == Kind::Rows).then_some(request.missing_bytes));
        let ranges = request.ranges.into_iter().map(decode_range);
        let digests: Result<Vec<Vec<Summary>>, Error> = match kind {
            Kind::RangeDigests => blocking::run(|| {
                ranges.map(|range| range::range_digests(view, space, range, PAGE_BYTES)).collect()
            }),
            Kind::RowDigests => {
                blocking::run(|| ranges.map(|it| range::row_digests(view, space, it)).collect())
            }
            Kind::Rows => {
                let rows = source.reader(live.clone()).within(ranges.collect());
                let mut rows = PartReader::new(rows, Arc::clone(source), transfer.clone(), true);
                // The follower ends the stream early if its disk fills up.
                while let Some(part) = rows.next().await? {
                    if parts.send(part).await.is_err() {
                        break;
                    }
                }
                continue;
            }
            Kind::Done => return Ok(request.vote),
            Kind::Unspecified => return Err(Status::unimplemented("unknown request").into()),
        };
        let digests: Vec<_> = digests?.into_iter().flatten().map(encode_summary).collect();
        let bytes: usize = digests.iter().map(|it| it.key.len() + it.digest.len()).sum();
        source.admit(transfer, bytes as u64).await;
        let _ = parts.send(SnapshotPart { digests, ..SnapshotPart::default() }).await;
    }
}
