//! Divides deliveries among priorities in a queue with weighted priority order.
//!
//! This is stride scheduling. Priority p has weight p + 1. Each delivery puts its priority ahead of
//! the others by a constant divided by its weight; this is its "lead". The priority with the
//! smallest lead is served next (the higher one on a tie), and that lead is subtracted from all
//! leads. Leads of 0 are not stored, so an idle priority accumulates no credit. If all priorities
//! always have messages, each gets deliveries in proportion to its weight, within one delivery per
//! priority.

use std::collections::BTreeMap;

use super::message::LAST_CLASS;

/// How far one delivery puts a priority of weight 1 ahead of the others. Other priorities divide
/// this by their weight.
const STRIDE: u32 = 1 << 20;

/// For each priority, how far it is ahead of its weighted share of deliveries.
pub(super) type Leads = BTreeMap<u8, u32>;

/// Returns the priority to serve next: the one that is least ahead of its weighted share.
pub(super) fn next(leads: &Leads, classes: impl Iterator<Item = u8>) -> Option<u8> {
    classes.min_by_key(|class| (leads.get(class).copied().unwrap_or(0), *class))
}

/// Records one delivery for a priority, which makes it wait longer for the next.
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
        // A priority that has just become active gets its share from now on. It does not catch up
        // on the 200 earlier deliveries.
        let got = deliver(&mut leads, &[250, 255], 7);
        assert_eq!(got, BTreeMap::from([(250, 6), (255, 1)]));
        // A priority that only sometimes has messages gets no more deliveries than one that always
        // has.
        let mut got = 0;
        for turn in 0..700 {
            let both: &[u8] = if turn % 2 == 0 { &[250, 255] } else { &[250] };
            got += deliver(&mut leads, both, 1).get(&255).copied().unwrap_or(0);
        }
        assert!(got <= 101, "{got}");
    }
}
