//! Tests of the order of commands, and of their wait for a lease.

use futures_util::FutureExt as _;
use kontiki_storage::id::NodeId;
use tokio::time::{sleep, timeout};

use super::*;
use crate::ReadError;
use crate::tests::pipes::{UNLIMITED, cluster};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn requests_wait_for_a_lapsed_lease() {
    let nodes = cluster(3).await;
    let leader = &nodes[0];
    leader.set_rates(0, 0);
    sleep(SECOND / 2).await;
    assert_eq!(leader.shard.quorum_contact(), QuorumContact::Late);
    let (write, read, ()) = tokio::join!(leader.submit(), leader.shard.read_barrier(), async {
        sleep(SECOND).await;
        leader.set_rates(UNLIMITED, UNLIMITED);
    });
    assert!(write.is_ok() && read.is_ok(), "{write:?}, {read:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_refuses_requests_without_appending_them() {
    let nodes = cluster(3).await;
    let leader = &nodes[0];
    nodes.iter().for_each(|node| node.set_rates(0, 0));
    sleep(SECOND / 2).await;
    let last = leader.shard.status().last;
    let both = async { tokio::join!(leader.submit(), leader.shard.read_barrier()) };
    let (write, read) = timeout(SECOND * 3, both).await.unwrap();
    assert_eq!(write, Err(ProposeError::NotLeader { leader: None }));
    assert_eq!((read, leader.shard.status().last), (Err(ReadError::NoQuorum), last));
}

#[tokio::test]
async fn no_command_overtakes_a_refused_one_of_its_sequence() {
    let options = crate::Options::default();
    let submitter = Submitter::new(ShardId(1), Admission::new(NodeId(1), &options), &options);
    let progress = Progress::new(ShardId(1));
    progress.role.send_modify(|role| role.leads = true);
    let submit = |it: &mut Sequence| {
        let (sender, receiver) = oneshot::channel();
        let callback = Box::new(move |outcome| drop(sender.send(outcome)));
        let queued =
            submitter.submit(&progress, Bytes::new(), Vec::new(), it, Timing::default(), callback);
        Pending(queued.map(|()| receiver))
    };
    let mut sequence = Sequence::default();

    let proposed = submit(&mut sequence);
    let (_, entry) = submitter.take().unwrap();
    let queued = submit(&mut sequence);
    entry.complete(Err(openraft::errors::ForwardToLeader::empty().into()));
    let later = submit(&mut sequence);
    for pending in [proposed, queued, later] {
        assert!(matches!(pending.now_or_never(), Some(Err(ProposeError::NotLeader { .. }))));
    }
    let _retry = submit(&mut Sequence::default());
    assert_eq!(submitter.take().unwrap().0.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_expired_command_fails_in_time_and_only_its_prefix_is_proposed() {
    let nodes = cluster(3).await;
    let (shard, payload) = (&nodes[0].shard, Bytes::from(vec![7; 1 << 20]));
    nodes[0].set_rates(UNLIMITED, 1_000_000);
    let submit = |seconds: Option<u32>| {
        let expiry =
            seconds.map(|it| Expiry { at: Instant::now() + SECOND * it / 2, kept_bytes: 2 });
        shard.submit_timed(
            "command".into(),
            vec![payload.clone()],
            Timing { expiry, deferred_until: None },
        )
    };
    // These fill the window, and are proposed before they expire.
    let proposed = [(); 4].map(|()| submit(Some(1)));
    let (expired, lasting, patient) = (submit(Some(1)), submit(None), submit(Some(60)));
    let started = Instant::now();
    assert_eq!(expired.await, Err(ProposeError::Expired));
    assert!(started.elapsed() < SECOND * 3 / 4);
    for pending in proposed.into_iter().chain([lasting, patient]) {
        assert_eq!(pending.await.unwrap().reply, "command");
    }

    let submitter = &shard.0.submitter;
    let pause = submitter.pause(Instant::now() + SECOND * 9).unwrap();
    assert_eq!(submit(Some(1)).await, Err(ProposeError::Expired));
    submitter.end_hold(pause);
    let (commands, _entry) = submitter.take().unwrap();
    assert_eq!((&commands[0].bytes[..], commands[0].payloads.len()), (&b"co"[..], 0));
    assert_eq!(submitter.0.admission.pending_bytes(), commands[0].size());
}

#[tokio::test(start_paused = true)]
async fn a_deferred_command_waits_for_another_one_or_for_its_time() {
    let nodes = cluster(3).await;
    let shard = &nodes[0].shard;
    let defer = |time: Duration| {
        let timing = Timing { deferred_until: Some(Instant::now() + time), expiry: None };
        shard.submit_timed("deferred".into(), Vec::new(), timing)
    };
    let (started, late, early) = (Instant::now(), defer(SECOND * 9), defer(SECOND));
    assert_eq!(late.await.unwrap().index, early.await.unwrap().index);
    assert!((SECOND..SECOND * 2).contains(&started.elapsed()));

    let (started, deferred) = (Instant::now(), defer(SECOND * 9));
    sleep(SECOND).await;
    let immediate = shard.submit("immediate".into(), Vec::new()).await.unwrap();
    assert_eq!(deferred.await.unwrap().index, immediate.index);
    assert!(started.elapsed() < SECOND * 2);
}

#[tokio::test(start_paused = true)]
async fn rejecting_some_commands_of_an_entry_keeps_the_others() {
    let nodes = cluster(3).await;
    let shard = &nodes[0].shard;
    let mut pending = [vec![], vec!["payload".into()], vec![]]
        .map(|payloads| shard.submit("command".into(), payloads));
    let (mut commands, entry) = shard.0.submitter.take().unwrap();
    entry.reject(&mut commands, |it| !it.payloads.is_empty(), &ProposeError::Stopping);
    let outcomes = pending.each_mut().map(|it| it.now_or_never());
    assert_eq!((commands.len(), outcomes), (2, [None, Some(Err(ProposeError::Stopping)), None]));
}
