//! Starts redrive tasks, which move dead letters back to their source queue in the background.

use std::time::Duration;

use kontiki_client::v1;
use rand::Rng as _;
use v1::RedriveStatus;

use super::{AGAIN, AGAIN_DEAD, Context};
use crate::history::{Call, OpResponse};

/// Interval between checks whether all redrives have finished.
const POLL_MS: u64 = 300;

pub(super) async fn run(mut context: Context) {
    while !context.stopped() {
        context.pause().await;
        let mut request =
            v1::RedriveRequest { queue: AGAIN_DEAD.to_owned(), ..v1::RedriveRequest::default() };
        if context.rng.random_bool(0.5) {
            request.target = AGAIN.to_owned();
        }
        if context.rng.random_bool(0.3) {
            request.messages_per_second = context.rng.random_range(5..50);
        }
        if context.rng.random_bool(0.5) {
            request.set_headers.insert("redriven".to_owned(), b"1".as_slice().into());
        }
        let call = Call::StartRedrive { queue: AGAIN_DEAD.to_owned() };
        let admin = context.client.admin();
        let work = async move { admin.start_redrive(request).await.map(|_| OpResponse::Done) };
        context.op(call, work).await;
    }
    while is_redrive_running(&context).await {
        tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
    }
}

/// Whether a redrive is still running, or its status is unknown.
async fn is_redrive_running(context: &Context) -> bool {
    let queue = AGAIN_DEAD.to_owned();
    let call = Call::ListRedrives { queue: queue.clone() };
    let admin = context.client.admin();
    let work = async move {
        let redrives = admin.list_redrives(v1::ListRedrivesRequest { queue }).await?.redrives;
        let count = |status| redrives.iter().filter(|task| task.status() == status).count() as u64;
        let stranded = redrives.iter().filter_map(|task| Some(task.progress.as_ref()?.stranded));
        let under_way = count(RedriveStatus::Running) + count(RedriveStatus::Cancelling) > 0;
        let failed = count(RedriveStatus::Failed);
        Ok(OpResponse::Redrives { under_way, failed, stranded: stranded.sum() })
    };
    !matches!(context.op(call, work).await, Some(OpResponse::Redrives { under_way: false, .. }))
}
