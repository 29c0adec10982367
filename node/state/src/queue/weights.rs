//! Divides deliveries among priorities in a queue with weighted priority order.
//!
//! This is stride scheduling. Priority p has weight p + 1 and a counter called its "lead". The
//! priority with the smallest lead is served next (the higher one on a tie). Its lead is subtracted
//! from all leads, and then set to a constant divided by its weight. Leads never drop below 0, so
//! an idle priority cannot save up deliveries. While all priorities have messages, each gets
//! deliveries in proportion to its weight.

use std::collections::BTreeMap;

use super::message::LAST_CLASS;

/// The cost of one delivery in stride scheduling. A priority is charged this value divided by its
/// weight.
const STRIDE: u32 = 1 << 20;

/// The stride scheduling counter of each priority. A delivery raises it, and the priority with the
/// lowest counter is served next.
pub(super) type Leads = BTreeMap<u8, u32>;

/// Returns the priority to serve next: the one that has received the fewest deliveries relative to
/// its weight.
pub(super) fn next(leads: &Leads, classes: impl Iterator<Item = u8>) -> Option<u8> {
    classes.min_by_key(|class| (leads.get(class).copied().unwrap_or(0), *class))
}

/// Records that a message of priority `class` was delivered, so that other priorities are preferred
/// for the next deliveries.
pub(super) fn charge(leads: &mut Leads, class: u8) {
    let least = leads.get(&class).copied().unwrap_or(0);
    leads.retain(|_, lead| {
        *lead -= least.min(*lead);
        *lead > 0
    });
    leads.insert(class, STRIDE / (u32::from(LAST_CLASS - class) + 1));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deliver(leads: &mut Leads, classes: &[u8], count: usize) -> BTreeMap<u8, usize> {
        let mut got = BTreeMap::new();
        for _ in 0..count {
            let class = next(leads, classes.iter().copied()).unwrap();
            charge(leads, class);
            *got.entry(class).or_default() += 1;
        }
        got
    }

    #[test]
    fn each_class_gets_its_weighted_share() {
        let mut leads = Leads::new();
        // Priorities 9, 3 and 0 (encoded as 255 - priority) get deliveries in the ratio 10:4:1.
        let got = deliver(&mut leads, &[246, 252, 255], 1_500);
        let near = |class, expected: usize| got[&class].abs_diff(expected) <= 3;
        assert!(near(246, 1_000) && near(252, 400) && near(255, 100), "{got:?}");
        assert!(leads.len() <= 3, "{leads:?}");
        // All 256 priorities.
        let all: Vec<u8> = (0..=255).collect();
        let got = deliver(&mut Leads::new(), &all, 32_896);
        let off = |class: &u8| got[class].abs_diff(256 - usize::from(*class));
        assert!(all.iter().all(|class| off(class) <= 2), "{got:?}");
    }

    #[test]
    fn an_idle_class_accumulates_no_credit() {
        let mut leads = Leads::new();
        deliver(&mut leads, &[250], 1_000);
        // A priority that was idle gets its normal share of new deliveries, with no extra ones to
        // make up for the idle time.
        let got = deliver(&mut leads, &[250, 255], 7);
        assert_eq!(got, BTreeMap::from([(250, 6), (255, 1)]));
        // A priority gains no extra deliveries by having messages only part of the time.
        let mut got = 0;
        for turn in 0..700 {
            let both: &[u8] = if turn % 2 == 0 { &[250, 255] } else { &[250] };
            got += deliver(&mut leads, both, 1).get(&255).copied().unwrap_or(0);
        }
        assert!(got <= 101, "{got}");
    }
}
