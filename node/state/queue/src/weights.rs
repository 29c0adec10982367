//! Divides deliveries among priority classes in a queue with weighted priority order.
//!
//! This is stride scheduling. Priority p has weight p + 1. After a delivery, a class has a lead of
//! one stride divided by its weight. The class with the smallest lead is next (on a tie, the higher
//! priority), and its lead is subtracted from all leads. Classes without a lead are not stored, so
//! the map holds only recently served classes, and an idle class accumulates no credit. If every
//! class always has messages, each gets its share of n deliveries, within one delivery per class.

use std::collections::BTreeMap;

use super::message::LAST_CLASS;

/// The stride of a class with weight 1.
const STRIDE: u32 = 1 << 20;

/// The lead of each priority class: how far it is ahead of its share.
pub(super) type Leads = BTreeMap<u8, u32>;

/// Returns the class to serve next.
pub(super) fn next(leads: &Leads, classes: impl Iterator<Item = u8>) -> Option<u8> {
    classes.min_by_key(|class| (leads.get(class).copied().unwrap_or(0), *class))
}

/// Charges a class for one delivery.
pub(super) fn charge(leads: &mut Leads, class: u8) {
    let least = leads.get(&class).copied().unwrap_or(0);
    leads.retain(|_, lead| {
        *lead = lead.saturating_sub(least);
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
        // Priorities 9, 3 and 0 have weights 10, 4 and 1, of 15 in total.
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
        // A newly active class gets its share from now on, not 200 deliveries of saved credit.
        let got = deliver(&mut leads, &[250, 255], 7);
        assert_eq!(got, BTreeMap::from([(250, 6), (255, 1)]));
        // An intermittently active class gets no more than a continuously active one.
        let mut got = 0;
        for turn in 0..700 {
            let both: &[u8] = if turn % 2 == 0 { &[250, 255] } else { &[250] };
            got += deliver(&mut leads, both, 1).get(&255).copied().unwrap_or(0);
        }
        assert!(got <= 101, "{got}");
    }
}
