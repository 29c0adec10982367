//! Checks that the routes of the previous release still exist. A line of its file in `released` has
//! a route's method, its path and the mode that it needs.

use crate::{Mode, assets, views};

const RELEASED: &str = include_str!("released/af276c0a.txt");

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
    let missing: Vec<&str> = RELEASED.lines().filter(|line| !exists(line)).collect();
    assert!(missing.is_empty(), "released routes are missing or changed: {missing:#?}");
}

#[test]
fn another_method_path_or_mode_is_a_missing_route() {
    assert!(exists("GET /api/queues Status"));
    for line in ["POST /api/queues Status", "GET /api/a Status", "GET /api/queues Read", "GET /a"] {
        assert!(!exists(line), "{line}");
    }
}
