//! The SQS actions.
//!
//! | module | actions |
//! |---|---|
//! | `send`, `receive`, `settle` | send, receive and delete messages; change their visibility |
//! | `queues`, `lists` | create, look up, update, purge, delete and list queues |
//! | `attributes`, `settings` | conversion between queue settings and attributes |
//! | `dead_letters`, `moves` | redrive policies; move tasks |
//! | `tags`, `permissions` | tags and policy statements, stored as labels |

mod attributes;
mod dead_letters;
mod lists;
mod moves;
mod permissions;
mod queues;
mod receive;
mod send;
mod settings;
mod settle;
mod tags;

use kontiki_broker::access::policy::Sqs;

use crate::call::RequestContext;
use crate::fault::Fault;
use crate::wire::Writer;

/// Maximum size of a message, and of all messages in a batch.
const MESSAGE_BYTES_MAX: u32 = 1 << 20;
const VISIBILITY_S_MAX: u32 = 43_200;
const DELAY_S_MAX: u32 = 900;
const WAIT_S_MAX: u32 = 20;

/// Runs an action. Each future is boxed, so that a long poll holds only its own state and not that
/// of the largest action.
pub(crate) async fn dispatch(
    action: Sqs,
    call: &RequestContext<'_>,
    out: &mut Writer,
) -> Result<(), Fault> {
    let queue = || call.queue(action);
    match action {
        Sqs::SendMessage => Box::pin(send::send_one(call, &queue()?, out)).await,
        Sqs::SendMessageBatch => Box::pin(send::send_batch(call, &queue()?, out)).await,
        Sqs::ReceiveMessage => Box::pin(receive::receive(call, &queue()?, out)).await,
        Sqs::DeleteMessage => Box::pin(settle::DELETE.run_one(call, &queue()?)).await,
        Sqs::DeleteMessageBatch => Box::pin(settle::DELETE.run_batch(call, &queue()?, out)).await,
        Sqs::ChangeMessageVisibility => {
            Box::pin(settle::CHANGE_VISIBILITY.run_one(call, &queue()?)).await
        }
        Sqs::ChangeMessageVisibilityBatch => {
            Box::pin(settle::CHANGE_VISIBILITY.run_batch(call, &queue()?, out)).await
        }
        Sqs::CreateQueue => Box::pin(queues::create(call, out)).await,
        Sqs::GetQueueUrl => queues::url(call, out),
        Sqs::GetQueueAttributes => Box::pin(attributes::get(call, &queue()?, out)).await,
        Sqs::SetQueueAttributes => Box::pin(queues::set(call, &queue()?)).await,
        Sqs::PurgeQueue => Box::pin(queues::purge(&queue()?)).await,
        Sqs::DeleteQueue => Box::pin(queues::delete(&queue()?)).await,
        Sqs::ListQueues => lists::queues(call, out),
        Sqs::ListDeadLetterSourceQueues => lists::sources(call, &queue()?, out),
        Sqs::TagQueue => Box::pin(tags::add(call, &queue()?)).await,
        Sqs::UntagQueue => Box::pin(tags::remove(call, &queue()?)).await,
        Sqs::ListQueueTags => queue().map(|queue| tags::list(&queue, out)),
        Sqs::AddPermission => Box::pin(permissions::add(call)).await,
        Sqs::RemovePermission => Box::pin(permissions::remove(call)).await,
        Sqs::StartMessageMoveTask => Box::pin(moves::start(call, out)).await,
        Sqs::ListMessageMoveTasks => Box::pin(moves::list(call, out)).await,
        Sqs::CancelMessageMoveTask => Box::pin(moves::cancel(call, out)).await,
    }
}

/// Returns a message's offset in its queue.
fn offset(message_id: &str) -> u64 {
    kontiki_broker::queues::offset_of(message_id).map_or(0, |offset| offset.0)
}

/// Returns the `SequenceNumber`: 20 digits without a leading zero, so that it sorts the same as
/// text and as a number.
fn sequence_number(message_id: &str) -> String {
    format!("1{:019}", kontiki_broker::queues::sequence_of(message_id).unwrap_or(0))
}
