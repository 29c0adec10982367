//! Runs futures that mostly wake each other in one Tokio task.
//!
//! Tokio wakes another worker thread whenever a task makes two others ready, and after a short
//! chain of single wake-ups. For a small write, those system calls and context switches cost more
//! than the parallel work saves. Wake-ups within a group do not reach Tokio's scheduler.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use futures_util::future::BoxFuture;
use kontiki_lock::{Mutex, MutexGuard};
use tokio::task::coop;

/// Futures that share a Tokio task. They are polled in the order of their wake-ups.
///
/// While one blocks its thread, all others wait. A panic drops them all.
#[derive(Clone, Default)]
pub struct TaskGroup(Arc<Mutex<RunQueue>>);

#[derive(Default)]
struct RunQueue {
    /// At most one item for each member: its id, and its future if it is new.
    ready: VecDeque<(u64, Option<BoxFuture<'static, ()>>)>,
    next_id: u64,
    has_task: bool,
    /// Set while the group's task waits for the queue.
    task_waker: Option<Waker>,
}

impl TaskGroup {
    /// Adds a future. The group's task exists only while the group has members.
    pub fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        let mut queue = self.0.lock();
        let id = queue.next_id;
        queue.next_id += 1;
        let had_task = std::mem::replace(&mut queue.has_task, true);
        push(queue, id, Some(Box::pin(future)));
        if !had_task {
            tokio::spawn(GroupTask { group: Some(self.clone()), members: BTreeMap::new() });
        }
    }
}

fn push(mut queue: MutexGuard<'_, RunQueue>, id: u64, future: Option<BoxFuture<'static, ()>>) {
    queue.ready.push_back((id, future));
    let waker = queue.task_waker.take();
    drop(queue);
    waker.into_iter().for_each(Waker::wake);
}

/// Lets the tasks of an HTTP/2 client connection form a group.
impl hyper::rt::Executor<BoxFuture<'static, ()>> for TaskGroup {
    fn execute(&self, future: BoxFuture<'static, ()>) {
        self.spawn(future);
    }
}

struct MemberWaker {
    group: TaskGroup,
    id: u64,
    is_queued: AtomicBool,
}

impl Wake for MemberWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            push(self.group.0.lock(), self.id, None);
        }
    }
}

struct Member {
    future: BoxFuture<'static, ()>,
    state: Arc<MemberWaker>,
    waker: Waker,
}

/// Polls the members. `FuturesUnordered` would wake its own task for each of their wake-ups, and
/// could starve one that always follows a member that uses up Tokio's cooperative budget.
struct GroupTask {
    /// `None` once the last member has ended.
    group: Option<TaskGroup>,
    members: BTreeMap<u64, Member>,
}

impl Future for GroupTask {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { group: handle, members } = self.get_mut();
        while let Some(group) = handle {
            let budget = ready!(coop::poll_proceed(context));
            let mut queue = group.0.lock();
            let Some((id, spawned)) = queue.ready.pop_front() else {
                if !members.is_empty() {
                    queue.task_waker = Some(context.waker().clone());
                    return Poll::Pending;
                }
                queue.has_task = false;
                break;
            };
            drop(queue);
            budget.made_progress();
            if let Some(future) = spawned {
                let state = MemberWaker { group: group.clone(), id, is_queued: false.into() };
                let state = Arc::new(state);
                members.insert(id, Member { future, waker: Arc::clone(&state).into(), state });
            }
            // A waker can outlive its future.
            let Some(member) = members.get_mut(&id) else { continue };
            // Unlike a store, a swap makes the writes of the waking thread visible.
            member.state.is_queued.swap(false, Ordering::AcqRel);
            if member.future.as_mut().poll(&mut Context::from_waker(&member.waker)).is_ready() {
                members.remove(&id);
            } else if !coop::has_budget_remaining() {
                member.waker.wake_by_ref();
            }
            // Tokio would defer these two wake-ups in a list that no other worker takes over, so
            // the group would stop if this worker's next task stalled.
            if !coop::has_budget_remaining() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        *handle = None;
        Poll::Ready(())
    }
}

impl Drop for GroupTask {
    /// After a panic or the end of the runtime, drops the futures that were never polled. They may
    /// hold the group, which would keep them alive.
    fn drop(&mut self) {
        if let Some(group) = &self.group {
            let mut queue = group.0.lock();
            (queue.has_task, queue.task_waker) = (false, None);
            let unpolled = std::mem::take(&mut queue.ready);
            drop(queue);
            drop(unpolled);
        }
    }
}

#[cfg(test)]
mod tests;
