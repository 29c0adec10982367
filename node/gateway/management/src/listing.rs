//! Applies the query parameters of a `GET` to its response: filtering, sorting, pagination and
//! column selection.

use std::cmp::Ordering;

use kontiki_broker::access::Pattern;
use serde_json::{Map, Value, json};

use crate::call::Query;
use crate::response::{ApiError, Result};

const PAGE_SIZE: usize = 100;
const PAGE_SIZE_MAX: usize = 500;

pub(crate) fn apply_query(response: Value, query: &Query) -> Result<Value> {
    let parameter = |name: &str| query.get(name).map(String::as_str).filter(|it| !it.is_empty());
    let columns: Option<Vec<&str>> = parameter("columns").map(|all| all.split(',').collect());
    let project = |item| match &columns {
        Some(columns) => select(item, columns),
        None => item,
    };
    let Value::Array(mut items) = response else { return Ok(project(response)) };
    let total = items.len();
    if let Some(search) = parameter("name") {
        let pattern =
            (parameter("use_regex") == Some("true")).then(|| Pattern::new(search)).transpose()?;
        let search = search.to_lowercase();
        items.retain(|item| {
            let name = item["name"].as_str().unwrap_or_default();
            pattern
                .as_ref()
                .map_or_else(|| name.to_lowercase().contains(&search), |it| it.matches(name))
        });
    }
    if let Some(column) = parameter("sort") {
        items.sort_by(|one, other| compare(column_value(one, column), column_value(other, column)));
    }
    if parameter("sort_reverse") == Some("true") {
        items.reverse();
    }
    let Some(page) = parameter("page") else { return Ok(items.into_iter().map(project).collect()) };
    let size = parameter("page_size").map_or(Ok(PAGE_SIZE), str::parse);
    let (Ok(page @ 1..), Ok(size @ 1..=PAGE_SIZE_MAX)) = (page.parse::<usize>(), size) else {
        return Err(ApiError::bad_request(format!(
            "page must be at least 1, and page_size from 1 to {PAGE_SIZE_MAX}"
        )));
    };
    let (filtered, pages) = (items.len(), items.len().div_ceil(size));
    if page > pages.max(1) {
        return Err(ApiError::bad_request("page_out_of_range"));
    }
    let items: Vec<Value> =
        items.into_iter().skip((page - 1) * size).take(size).map(project).collect();
    Ok(json!({
        "total_count": total, "filtered_count": filtered, "item_count": items.len(),
        "page": page, "page_size": size, "page_count": pages, "items": items,
    }))
}

/// Returns the value at a dotted column path, such as `arguments.x-expires`.
fn column_value<'a>(item: &'a Value, column: &str) -> &'a Value {
    column.split('.').fold(item, |value, name| &value[name])
}

fn compare(one: &Value, other: &Value) -> Ordering {
    (one.as_i64(), one.as_str(), one.as_bool()).cmp(&(
        other.as_i64(),
        other.as_str(),
        other.as_bool(),
    ))
}

fn select(item: Value, columns: &[&str]) -> Value {
    let Value::Object(fields) = item else { return item };
    let selected = fields.into_iter().filter_map(|(name, value)| {
        if columns.contains(&name.as_str()) {
            return Some((name, value));
        }
        let inner = columns.iter().filter_map(|it| it.strip_prefix(&name)?.strip_prefix('.'));
        let inner: Vec<&str> = inner.collect();
        (!inner.is_empty()).then(|| (name, select(value, &inner)))
    });
    selected.collect::<Map<_, _>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_query(query: &str) -> Result<Value> {
        let all = [("a1", 10), ("b", 5), ("A2", 9), ("a3", 100)];
        let all = all.map(|(name, n)| json!({ "name": name, "x": { "n": n, "other": 1 } }));
        apply_query(json!(all), &form_urlencoded::parse(query.as_bytes()).into_owned().collect())
    }

    #[test]
    fn pagination_applies_after_filtering_and_sorting() {
        let page =
            run_query("name=a&sort=x.n&sort_reverse=true&page=2&page_size=2&columns=x.n").unwrap();
        assert_eq!(page["items"], json!([{ "x": { "n": 9 } }]));
        assert_eq!(json!([page["total_count"], page["filtered_count"]]), json!([4, 3]));
    }

    #[test]
    fn invalid_pages_are_rejected() {
        for query in ["page=0", "page=2", "page=1&page_size=0", "page=x", "name=(&use_regex=true"] {
            assert_eq!(run_query(query).unwrap_err().status, 400, "{query}");
        }
    }
}
