//! The future of a proposal.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt as _;
use kontiki_base::Error;
use tokio::sync::oneshot;

use super::pipeline::Pipeline;
use super::{Admission, Router};

/// A pending proposal. Resolves to the encoded reply. The command may be applied even if this is
/// dropped.
pub struct ProposalFuture(pub(super) Result<ProposalHandle, Error>);

/// Refers to a proposal that its pipeline holds.
pub(super) struct ProposalHandle {
    pub(super) router: Router,
    pub(super) pipeline: Arc<Pipeline>,
    pub(super) id: u64,
    pub(super) admission: Admission,
    pub(super) response: oneshot::Receiver<Result<Bytes, Error>>,
}

impl ProposalFuture {
    /// Returns the error for a proposal whose deadline has passed. A proposal that has not left
    /// this node is canceled, so it will never be applied, unless it is
    /// [queued](Admission::Queued) for an overloaded shard.
    pub fn timeout_error(self) -> Error {
        let ProposalHandle { router, pipeline, id, admission, mut response } = match self.0 {
            Ok(handle) => handle,
            Err(error) => return error,
        };
        let error = pipeline.unsent_error(&router, admission);
        pipeline.update(|window| window.time_out(id, error));
        let error = response.try_recv().ok().and_then(Result::err);
        error.unwrap_or_else(|| router.outcome_unknown(pipeline.shard))
    }
}

impl Future for ProposalFuture {
    type Output = Result<Bytes, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let handle = self.0.as_mut().map_err(|error| error.clone())?;
        let lost = |_| Err(handle.router.outcome_unknown(handle.pipeline.shard));
        handle.response.poll_unpin(context).map(|response| response.unwrap_or_else(lost))
    }
}
