//! Tests of search, sorting, pagination and invalid queries.

use super::*;

const ALL: [(&str, f64); 5] =
    [("Anna", 3.0), ("Bert", 1.0), ("anton", 3.0), ("carla", 9.0), ("dora", 0.0)];

fn select(query: &str) -> Result<ListPage<&'static str>, Error> {
    let columns: &[Column<(&str, f64)>] = &[("size", |row| row.1)];
    ListQuery::parse(query)?.select(ALL.iter(), |row| row.0, columns, |row| row.0)
}

fn names(query: &str) -> Vec<&'static str> {
    select(query).expect(query).rows
}

#[test]
fn lists_are_searched_sorted_and_paginated() {
    assert_eq!(names(""), ["Anna", "Bert", "anton", "carla", "dora"]);
    assert_eq!(names("search=AN"), ["Anna", "anton"]);
    assert_eq!(names("search=+an%20"), ["Anna", "anton"]);
    assert_eq!(names("search=x"), [""; 0]);
    assert_eq!(names("sort=-name&size=2"), ["dora", "carla"]);
    assert_eq!(names("sort=size&size=2&page=2"), ["Anna", "anton"]);
    assert_eq!(names("sort=-size&search=an"), ["Anna", "anton"], "ties are ordered by name");
    let list = select("search=a&size=3&page=2").expect("the query is valid");
    assert_eq!((list.total, list.found, list.page, list.pages), (5, 4, 2, 2));
    assert_eq!(list.rows, ["dora"]);
}

#[test]
fn extreme_queries_are_clamped_or_rejected() {
    assert_eq!(
        select("page=18446744073709551615&size=2").expect("the last page is returned").rows,
        ["dora"]
    );
    assert_eq!(select("search=%FF%00<script>").expect("the query is valid").found, 0);
    assert_eq!(names("a=b&&=&%&search"), names(""));
    let long = format!("search={}", "a".repeat(1_025));
    let longer = "a=b&".repeat(1_100);
    for (query, field) in [
        ("page=0", "page"),
        ("page=-1", "page"),
        ("page=18446744073709551616", "page"),
        ("size=201", "size"),
        ("size=0", "size"),
        ("size=", "size"),
        ("sort=password", "sort"),
        ("sort=--size", "sort"),
        (long.as_str(), "search"),
        (longer.as_str(), "query length"),
    ] {
        let error = select(query).expect_err(query);
        assert!(error.detail.starts_with(field), "{query}: {error}");
    }
}

#[test]
fn search_matches_long_and_non_ascii_names() {
    let longest = "ü".repeat(512);
    let all = ["Aufträge/ÜBERSEE", &longest];
    for (search, found) in [("%C3%BCbersee".to_owned(), all[0]), ("%C3%9C".repeat(512), all[1])] {
        let query = ListQuery::parse(&format!("search={search}")).unwrap();
        assert_eq!(query.select(all.iter(), |row| *row, &[], |row| *row).unwrap().rows, [found]);
    }
}
