//! Tests that a queue restored from a backup behaves like the original.

use super::*;

/// Returns a queue with a message in every state.
fn in_use() -> Fixture {
    let settings = QueueSettings {
        dead_letter: Some("dead".to_owned()),
        priority_max: 5,
        attempts_max: 2,
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::new(settings);
    fixture.shard.stamp.term = 4;
    fixture.send(6);
    let later = fixture.now() + 50_000;
    fixture.send_with(Attributes { priority: 3, ..Attributes::default() }).unwrap();
    fixture.send_with(Attributes { deliver_at_ms: Some(later), ..Attributes::default() }).unwrap();
    let grants = fixture.receive(4);
    fixture.settle(&grants[0], Action::Acknowledge);
    fixture.fail(&grants[1], "E", "no");
    fixture.settle(&grants[2], Action::Reject);
    fixture
}

#[test]
fn a_restored_queue_behaves_like_the_original() {
    for reload in [false, true] {
        let mut old = in_use();
        let mut fresh = Shard::new(1);
        fresh.stamp = old.shard.stamp;
        fresh.stamp.term = 1;
        let shard = old.shard.restored_into(fresh, reload);
        let mut new = Fixture { shard, reload, settings_version: old.settings_version };
        assert_eq!(old.state(), new.state());
        for step in 0..8 {
            let results = [&mut old, &mut new].map(|fixture| {
                fixture.advance(10_000);
                fixture.tick();
                let grants = fixture.receive(2);
                if step % 2 == 0 {
                    for grant in &grants {
                        fixture.settle(grant, Action::Acknowledge);
                    }
                }
                let sent = fixture.send(1);
                (grants, sent, fixture.state())
            });
            assert_eq!(results[0], results[1], "step {step}");
        }
    }
}
