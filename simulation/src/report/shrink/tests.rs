use super::*;

fn needs(needed: &[usize]) -> impl Fn(&[Vec<usize>]) -> Vec<bool> {
    let needed = needed.to_vec();
    move |lists| lists.iter().map(|list| needed.iter().all(|n| list.contains(n))).collect()
}

fn all() -> Vec<usize> {
    (0..40).collect()
}

#[test]
fn exactly_the_needed_faults_remain() {
    for needed in [vec![], vec![0], vec![39], vec![3, 17], vec![5, 6, 7, 30, 39], all()] {
        for concurrency in [1, 2, 16] {
            let shrunk = shrink(&all(), Vec::new(), concurrency, 10_000, needs(&needed));
            assert_eq!(shrunk.kept, needed);
            assert!(shrunk.is_minimal);
        }
    }
}

#[test]
fn few_needed_faults_need_few_trials() {
    for needed in [vec![12], vec![3, 17]] {
        let shrunk = shrink(&all(), Vec::new(), 1, 60, needs(&needed));
        assert_eq!((shrunk.kept, shrunk.is_minimal), (needed, true));
    }
}

#[test]
fn a_good_guess_saves_trials() {
    let guesses = vec![Vec::new(), vec![3]];
    let shrunk = shrink(&all(), guesses, 1, 60, needs(&[3]));
    // Two trials suffice: the run passes with no faults and fails with fault 3 alone, so `[3]` is
    // minimal.
    assert_eq!(shrunk, ShrinkResult { kept: vec![3], trials: 2, is_minimal: true });
    let shrunk = shrink(&all(), vec![Vec::new()], 4, 60, needs(&[]));
    assert_eq!(shrunk, ShrinkResult { kept: Vec::new(), trials: 1, is_minimal: true });
}

#[test]
fn trial_budget_is_respected_and_the_result_still_fails() {
    for budget in 0..30 {
        let mut tried = 0;
        let fails = |lists: &[Vec<usize>]| {
            assert!(lists.len() <= 4, "{} lists in one call", lists.len());
            tried += lists.len();
            needs(&[2, 21, 38])(lists)
        };
        let shrunk = shrink(&all(), vec![Vec::new()], 4, budget, fails);
        assert!(tried <= budget, "{tried} trials with a budget of {budget}");
        assert_eq!(tried, shrunk.trials);
        assert!(!shrunk.is_minimal);
        assert!([2, 21, 38].iter().all(|needed| shrunk.kept.contains(needed)));
    }
}

#[test]
fn no_remaining_fault_can_be_dropped() {
    // Any two adjacent faults cause the failure.
    let fails = |lists: &[Vec<usize>]| -> Vec<bool> {
        let pair = |list: &Vec<usize>| list.windows(2).any(|two| two[0] + 1 == two[1]);
        lists.iter().map(pair).collect()
    };
    let shrunk = shrink(&all(), Vec::new(), 3, 1_000, fails);
    assert_eq!(shrunk.kept.len(), 2);
    assert!(shrunk.is_minimal);
}
