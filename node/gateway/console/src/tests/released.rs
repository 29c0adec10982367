//! Checks that the routes of released versions still exist. `released` has a file for each release,
//! which never changes. A line has a route's method, its path and the mode that it needs.

use crate::{Mode, assets, views};

const RELEASES: [&str; 2] =
    [include_str!("released/df33928.txt"), include_str!("released/efd938e.txt")];

fn exists(line: &str) -> bool {
    let file = line.strip_prefix("GET ").and_then(assets::file);
    file.is_some()
        || views::routes().any(|route| {
            let method = if route.needs == Mode::Full { "POST" } else { "GET" };
            line == format!("{method} /api/{} {:?}", route.path, route.needs)
        })
}

#[test]
fn released_routes_still_exist() {
    let lines = RELEASES.into_iter().flat_map(str::lines);
    let missing: Vec<&str> = lines.filter(|line| !exists(line)).collect();
    assert!(missing.is_empty(), "released routes are missing or changed: {missing:#?}");
}

#[test]
fn another_method_path_or_mode_is_a_missing_route() {
    assert!(exists("GET /api/queues Status"));
    for line in ["POST /api/queues Status", "GET /api/a Status", "GET /api/queues Read", "GET /a"] {
        assert!(!exists(line), "{line}");
    }
}
