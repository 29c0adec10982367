//! Tests that a queue restored from a backup behaves like the original.

use super::*;

/// Returns a queue with a message in every state.
fn in_use() -> Bench {
    let settings = QueueSettings {
        dead_letter: Some("dead".to_owned()),
        priority_max: 5,
        attempts_max: 2,
        ..QueueSettings::default()
    };
    let mut bench = Bench::new(settings);
    bench.shard.stamp.term = 4;
    bench.send(6);
    let later = bench.now() + 50_000;
    bench.send_with(Attributes { priority: 3, ..Attributes::default() }).unwrap();
    bench.send_with(Attributes { deliver_at_ms: Some(later), ..Attributes::default() }).unwrap();
    let grants = bench.receive(4);
    bench.settle(&grants[0], Action::Acknowledge);
    bench.fail(&grants[1], "E", "no");
    bench.settle(&grants[2], Action::Reject);
    bench
}

#[test]
fn a_restored_queue_goes_on_as_the_old_one_does() {
    for loads in [false, true] {
        let mut old = in_use();
        let mut fresh = Shard::new(1);
        fresh.stamp = old.shard.stamp;
        fresh.stamp.term = 1;
        let shard = old.shard.restored_into(fresh, loads);
        let mut new = Bench { shard, reload: loads, altered: old.altered };
        assert_eq!(old.state(), new.state());
        for step in 0..8 {
            let did = [&mut old, &mut new].map(|bench| {
                bench.later(10_000);
                bench.tick();
                let grants = bench.receive(2);
                if step % 2 == 0 {
                    for grant in &grants {
                        bench.settle(grant, Action::Acknowledge);
                    }
                }
                let sent = bench.send(1);
                (grants, sent, bench.state())
            });
            assert_eq!(did[0], did[1], "step {step}");
        }
    }
}
