use std::sync::atomic::AtomicU32;
use std::sync::mpsc::sync_channel;

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use super::*;

#[test]
fn members_wake_each_other_within_one_poll_of_their_task() {
    let polls = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&polls);
    let count = move |_: &tokio::runtime::TaskMeta<'_>| {
        counter.fetch_add(1, Ordering::Relaxed);
    };
    let runtime = Builder::new_current_thread().on_before_task_poll(count).build().unwrap();
    runtime.block_on(async {
        let (group, (first, mut last)) = (TaskGroup::default(), oneshot::channel());
        for _ in 0..20 {
            let (sender, receiver) = oneshot::channel();
            let previous = std::mem::replace(&mut last, receiver);
            group.spawn(async move { sender.send(previous.await.unwrap() + 1).unwrap() });
        }
        group.spawn(async move { first.send(0_u32).unwrap() });
        assert_eq!(last.await, Ok(20));
    });
    assert_eq!(polls.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn busy_members_starve_neither_another_member_nor_another_task() {
    let (group, (sender, mut receiver)) = (TaskGroup::default(), mpsc::channel(1));
    let busy = || async {
        loop {
            coop::consume_budget().await;
        }
    };
    group.spawn(busy());
    group.spawn(async move { while sender.send(()).await.is_ok() {} });
    group.spawn(busy());
    group.spawn(std::future::poll_fn(|context| {
        context.waker().wake_by_ref();
        Poll::Pending
    }));
    for _ in 0..100 {
        assert_eq!(receiver.recv().await, Some(()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_future_runs_even_if_it_is_added_while_the_last_member_ends() {
    let group = TaskGroup::default();
    for number in 0..10_000 {
        let (sender, receiver) = oneshot::channel();
        group.spawn(async move { sender.send(number).unwrap() });
        assert_eq!(receiver.await, Ok(number));
    }
}

#[test]
fn the_end_of_the_runtime_drops_all_members() {
    let (group, resource) = (TaskGroup::default(), Arc::new(()));
    let member = || {
        let held = (group.clone(), Arc::clone(&resource));
        async move {
            let _held = held;
            std::future::pending::<()>().await;
        }
    };
    Builder::new_current_thread().build().unwrap().block_on(async {
        group.spawn(member());
        tokio::task::yield_now().await;
        group.spawn(member());
    });
    assert_eq!(Arc::strong_count(&resource), 1);
}

/// Tokio runs the task that a member has woken on the same worker, right after the group yields.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_without_budget_continues_while_its_worker_is_blocked() {
    let ((wake, woken), (release, released)) = (oneshot::channel(), sync_channel(1));
    let (ready, is_ready) = oneshot::channel();
    let blocker = tokio::spawn(async move {
        ready.send(()).unwrap();
        woken.await.unwrap();
        released.recv_timeout(std::time::Duration::from_secs(20))
    });
    is_ready.await.unwrap();
    TaskGroup::default().spawn(async move {
        wake.send(()).unwrap();
        for _ in 0..1_000 {
            coop::consume_budget().await;
        }
        release.send(()).unwrap();
    });
    assert_eq!(blocker.await.unwrap(), Ok(()));
}
