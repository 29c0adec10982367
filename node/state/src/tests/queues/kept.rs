//! Dead letters that stay in their queue, because they have no target or wait for a route.

use kontiki_storage::id::Offset;

use super::{Fixture, QUEUE};
use crate::Rejection;
use crate::catalog::FeatureLevel;
use crate::queue::read::{self, MISSING_TARGET, NO_ROUTE};
use crate::queue::{
    Action, Attributes, Command, ConsumerChange, ConsumerOutcome, Overflow, Park, QueueSettings,
    RedriveMove, RedriveProgress, RedriveSpec, RedriveStep, Reply,
};

impl Fixture {
    /// Sends one message, and ends its delivery with `action`.
    fn send_and(&mut self, action: Action) {
        self.send(1);
        let grant = self.receive(1)[0];
        self.settle(&grant, action);
    }

    fn kept_and_dropped(&self) -> (u64, u64) {
        (self.state().kept.messages, self.state().totals.dropped)
    }

    fn kept_offsets(&mut self) -> Vec<u64> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        (0..20)
            .filter(|at| read::kept(rows, space, QUEUE, Offset(*at)).unwrap().is_some())
            .collect()
    }
}

const FAILED: Action = Action::Release { delay_ms: None, failed: true };

fn once() -> QueueSettings {
    QueueSettings { attempts_max: 1, ..QueueSettings::default() }
}

#[test]
fn failed_messages_are_kept_without_blocking_their_group() {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..once() });
    fixture.reload = true;
    for _ in 0..4 {
        fixture.send_with(Attributes { group: Some(1), ..Attributes::default() }).unwrap();
    }
    for action in [Action::Reject, FAILED] {
        let grant = fixture.receive(1)[0];
        fixture.settle(&grant, action);
    }
    fixture.receive(1);
    fixture.advance(30_000);
    fixture.tick();
    assert_eq!((fixture.kept_offsets(), fixture.state().unsettled), (vec![0, 1, 2], 1));
    assert_eq!(fixture.history(1).unwrap().attempts.len(), 1);
    let partition = fixture.shard.machine.partitions().unwrap().get(QUEUE).unwrap();
    assert_eq!(fixture.state().live_from(partition), Offset(3), "they do not age the queue");
    assert_eq!(fixture.offsets(10), [3]);

    let remove = Command::Remove { queue: QUEUE, offsets: vec![Offset(1)] };
    assert_eq!(fixture.apply(remove, &[]), Ok(Reply::Purged { removed: 1, more: false }));
    let purge = Command::Purge { queue: QUEUE, before: Offset(4), limit: 10 };
    assert_eq!(fixture.apply(purge, &[]), Ok(Reply::Purged { removed: 2, more: false }));
    assert_eq!((fixture.kept_and_dropped(), fixture.batches()), ((0, 0), 1));
}

#[test]
fn earlier_levels_drop_failed_messages() {
    let mut fixture = Fixture::at_level(FeatureLevel::REACQUIRED_LEASES);
    fixture.create(QUEUE, once());
    fixture.send_and(Action::Reject);
    fixture.send_and(FAILED);
    assert_eq!(fixture.kept_and_dropped(), (0, 2));
}

#[test]
fn only_what_an_amqp_client_has_asked_for_is_dropped() {
    for (declaration, action, is_kept) in [
        (r#"{"kind":"quorum","arguments":{},"policy":{}}"#, FAILED, true),
        (r#"{"arguments":{"x-delivery-limit":0}}"#, FAILED, false),
        (r#"{"policy":{"delivery-limit":0}}"#, FAILED, false),
        (r#"{"adopted":{},"policy":{"delivery-limit":5}}"#, FAILED, true),
        (r#"{"arguments":{"x-delivery-limit":0}}"#, Action::Reject, true),
        ("{}", Action::Discard, false),
    ] {
        let labels = [("amqp.declared".to_owned(), declaration.to_owned())].into();
        let mut fixture = Fixture::new(QueueSettings { labels, ..once() }.for_shard());
        fixture.send_and(action);
        let expected = (u64::from(is_kept), u64::from(!is_kept));
        assert_eq!(fixture.kept_and_dropped(), expected, "{declaration} {action:?}");
    }
}

#[test]
fn kept_messages_beyond_the_limit_refuse_sends_unless_the_queue_drops() {
    for settings in
        [QueueSettings { length_max: 2, ..once() }, QueueSettings { bytes_max: 200, ..once() }]
    {
        let mut fixture = Fixture::new(settings.clone());
        (0..3).for_each(|_| fixture.send_and(Action::Reject));
        let refused = fixture.send_to(QUEUE, 1, Vec::new()).unwrap_err();
        assert!(matches!(refused, Rejection::QueueFull(_) | Rejection::QueueBytesExceeded(_)));
        fixture.tick();
        assert_eq!(fixture.kept_and_dropped(), (3, 0));

        fixture.alter(QueueSettings { overflow: Overflow::DropHead, ..settings });
        fixture.send_and(Action::Reject);
        fixture.tick();
        assert_eq!((fixture.kept_offsets(), fixture.kept_and_dropped()), (vec![2, 3], (2, 2)));
    }
}

#[test]
fn kept_messages_end_with_the_retention() {
    let mut fixture = Fixture::new(QueueSettings { retention_ms: 1_000, ..once() });
    fixture.send_and(Action::Reject);
    fixture.advance(500);
    fixture.send_and(Action::Reject);
    fixture.advance(500);
    fixture.tick();
    assert_eq!(
        (fixture.kept_offsets(), fixture.state().due_ms),
        (vec![1], Some(fixture.now() + 500))
    );
    fixture.advance(500);
    fixture.tick();
    assert_eq!((fixture.kept_and_dropped(), fixture.batches()), ((0, 2), 0));
}

#[test]
fn waiting_dead_letters_obey_the_limits_and_the_retention() {
    for list in [NO_ROUTE, MISSING_TARGET] {
        let dead_letter_exchange = Some("failed".to_owned());
        let (length_max, retention_ms) = (1, 1_000);
        let settings = QueueSettings { dead_letter_exchange, length_max, retention_ms, ..once() };
        let mut fixture = Fixture::new(settings);
        (0..2).for_each(|_| fixture.send_and(Action::Reject));
        let targets = vec![list];
        let park = Park { queue: QUEUE, from: None, first: 0, through: 1, targets, shared: None };
        fixture.apply(Command::Park(park), &[]).unwrap();
        assert!(matches!(fixture.send_to(QUEUE, 1, Vec::new()), Err(Rejection::QueueFull(_))));
        fixture.advance(1_000);
        fixture.tick();
        let state = fixture.state();
        assert_eq!((state.moving(), state.totals.dropped, fixture.batches()), (0, 2, 0));
        fixture.send(1);
    }
}

#[test]
fn dead_letters_are_kept_when_their_target_is_removed() {
    let dead_letter = Some("dead".to_owned());
    let mut fixture = Fixture::new(QueueSettings { dead_letter, ..once() });
    fixture.send_and(Action::Reject);
    fixture.alter(once());
    fixture.tick();
    assert_eq!((fixture.kept_and_dropped(), fixture.state().moving()), ((1, 0), 0));
}

#[test]
fn a_redrive_does_not_carry_the_expiry_of_a_kept_message() {
    let mut fixture = Fixture::new(once());
    let expiring = Attributes { time_to_live_ms: Some(1_000), ..Attributes::default() };
    fixture.send_with(expiring).unwrap();
    let grant = fixture.receive(1)[0];
    fixture.settle(&grant, Action::Reject);
    let spec = RedriveSpec { target: Some("dead".to_owned()), ..RedriveSpec::default() };
    fixture.apply(Command::StartRedrive { queue: QUEUE, spec }, &[]).unwrap();
    let moves = vec![RedriveMove { target: "dead".to_owned(), offsets: vec![Offset(0)] }];
    let (from, to, counted) = (Offset(0), Offset(1), RedriveProgress::default());
    let step = RedriveStep { redrive: 1, from, to, counted, moves, failure: None };
    fixture.apply(Command::StepRedrive { queue: QUEUE, step }, &[]).unwrap();
    fixture.shard.write();
    let (rows, space) = (&fixture.shard.rows, fixture.shard.space);
    let state = read::queue(rows, space, QUEUE).unwrap().unwrap();
    let outbox = read::outbox(rows, space, QUEUE, &state, 1).unwrap();
    assert_eq!(outbox[0].1.message.own_expiry_ms(), None);
}

#[test]
fn kept_and_scheduled_messages_prevent_a_deletion_if_empty() {
    let is_refused = |fixture: &mut Fixture| {
        let close = ConsumerChange::Close { if_unused: false, if_empty: true, revision: None };
        fixture.change(close) == ConsumerOutcome::NotEmpty
    };
    let labels = [("amqp.declared".to_owned(), "{}".to_owned())].into();
    let delayed = Attributes { delay_ms: Some(1_000), ..Attributes::default() };
    for (settings, is_native) in
        [(once(), true), (QueueSettings { labels, ..once() }.for_shard(), false)]
    {
        let mut fixture = Fixture::new(settings.clone());
        fixture.send_and(Action::Reject);
        assert!(is_refused(&mut fixture));
        let mut fixture = Fixture::new(settings);
        fixture.send_with(delayed).unwrap();
        assert_eq!(is_refused(&mut fixture), is_native);
    }
    let mut fixture = Fixture::at_level(FeatureLevel::REACQUIRED_LEASES);
    fixture.create(QUEUE, once());
    fixture.send_with(delayed).unwrap();
    assert!(!is_refused(&mut fixture));
}

#[test]
fn an_amqp_queue_of_an_earlier_release_gets_its_label_without_a_new_version() {
    let mut fixture = Fixture::new(once());
    fixture.alter(once());
    let declaration = r#"{"arguments":{"x-delivery-limit":0}}"#.to_owned();
    let labels = [("amqp.declared".to_owned(), declaration)].into();
    fixture.settings_version -= 1;
    fixture.alter(QueueSettings { labels, ..once() }.for_shard());
    fixture.send_and(FAILED);
    assert_eq!(fixture.kept_and_dropped(), (0, 1));
}

#[test]
fn kept_messages_never_close_an_amqp_queue() {
    let labels = [("amqp.declared".to_owned(), r#"{"kind":"quorum"}"#.to_owned())].into();
    let mut fixture = Fixture::new(QueueSettings { labels, length_max: 2, ..once() }.for_shard());
    (0..4).for_each(|_| fixture.send_and(FAILED));
    fixture.tick();
    assert_eq!((fixture.kept_offsets(), fixture.kept_and_dropped()), (vec![2, 3], (2, 2)));
}
