//! Applies the query parameters of a `GET` to its rows, one at a time: filtering, sorting,
//! pagination and column selection. Only sorting keeps rows in memory.

use std::cmp::Ordering;
use std::ops::Range;
use std::time::Duration;

use kontiki_broker::access::Pattern;
use kontiki_broker::memory::{Purpose, Share};
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::call::Query;
use crate::output::Output;
use crate::response::{ApiError, Result};

const PAGE_SIZE: usize = 100;
const PAGE_SIZE_MAX: usize = 500;
/// Time limit for matching a regular expression against all names of a list.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Approximate memory of a kept row, without its text.
const KEPT_BYTES: usize = 128;

/// The sort key of a row, its text, and the memory reserved for both.
pub(crate) type KeptRow = (Value, String, Share);

/// A list that is being written. Its source offers the rows in their default order.
pub(crate) struct Listing<'a> {
    query: &'a Query,
    out: &'a mut Output,
    /// The text in lower case that names must contain, unless it is a `pattern`.
    search: String,
    pattern: Option<Pattern>,
    search_time: Duration,
    /// The positions of the returned rows among those that match.
    pub(crate) window: Range<usize>,
    /// Whether the rows are returned in another order than the default one.
    pub(crate) is_sorted: bool,
    kept: Vec<KeptRow>,
    kept_bytes: usize,
    total: usize,
    filtered: usize,
    written: usize,
}

impl<'a> Listing<'a> {
    pub(crate) fn new(query: &'a Query, out: &'a mut Output) -> Result<Self> {
        let search = parameter(query, "name").unwrap_or_default();
        let is_regex = !search.is_empty() && parameter(query, "use_regex") == Some("true");
        // As in RabbitMQ, case is ignored.
        let pattern = is_regex.then(|| Pattern::new(&format!("(?i){search}"))).transpose()?;
        let window = parameter(query, "page").map_or(Ok(0..usize::MAX), |it| window(query, it))?;
        let is_sorted = parameter(query, "sort").is_some() || is_reversed(query);
        Ok(Self {
            query,
            out,
            search: search.to_lowercase(),
            pattern,
            search_time: Duration::ZERO,
            window,
            is_sorted,
            kept: Vec::new(),
            kept_bytes: 0,
            total: 0,
            filtered: 0,
            written: 0,
        })
    }

    /// Whether the order of the rows depends only on their `name` and `vhost`.
    pub(crate) fn sorts_by_name(&self) -> bool {
        matches!(parameter(self.query, "sort"), None | Some("name" | "vhost"))
    }

    /// Whether the rows of one virtual host keep their default order.
    pub(crate) fn keeps_order(&self) -> bool {
        self.sorts_by_name() && !is_reversed(self.query)
    }

    /// Counts the rest of a run of `count` rows in one virtual host, of which `read` were offered,
    /// if none of them can be returned. Returns whether it did.
    pub(crate) fn skips(&mut self, count: Option<usize>, read: usize) -> bool {
        let Some(count) = count.filter(|_| self.search.is_empty()) else { return false };
        let (left, Range { start, end }) = (count.saturating_sub(read), self.window.clone());
        let is_skipped = match self.is_sorted {
            true => self.keeps_order() && read >= end,
            false => self.filtered >= end || self.filtered + left <= start,
        };
        if is_skipped {
            self.total += left;
            self.filtered += left;
        }
        is_skipped
    }

    /// Counts a row, and returns whether it may be returned. Only then need it be computed.
    pub(crate) async fn admits(&mut self, name: &str) -> Result<bool> {
        tokio::task::coop::consume_budget().await;
        let is_match = match &self.pattern {
            Some(pattern) if pattern.needs_backtracking() => {
                tokio::task::yield_now().await;
                let (started, is_match) = (Instant::now(), pattern.matches(name));
                self.search_time += started.elapsed();
                is_match
            }
            Some(pattern) => pattern.matches(name),
            None => self.search.is_empty() || name.to_lowercase().contains(&self.search),
        };
        if self.search_time > SEARCH_TIMEOUT {
            let reason =
                format!("name: matching took over {SEARCH_TIMEOUT:?}: use a simpler pattern");
            return Err(ApiError::bad_request(reason));
        }
        self.total += 1;
        self.filtered += usize::from(is_match);
        Ok(is_match && (self.is_sorted || self.window.contains(&(self.filtered - 1))))
    }

    /// Adds a row that was admitted.
    pub(crate) async fn push(&mut self, row: Value) -> Result<()> {
        let (key, text) = (self.sort_key(&row), project(self.query, row).to_string());
        if self.is_sorted { self.keep(key, text).await } else { self.write(&text).await }
    }

    pub(crate) fn sort_key(&self, row: &Value) -> Value {
        parameter(self.query, "sort").map_or(Value::Null, |it| column_value(row, it).clone())
    }

    /// Keeps an admitted row, or a text that identifies it, for [`take_kept`](Self::take_kept).
    pub(crate) async fn keep(&mut self, key: Value, mut text: String) -> Result<()> {
        let bytes = KEPT_BYTES + text.len();
        text.shrink_to_fit();
        self.kept_bytes += bytes;
        // Leave room for producers, which may use half of the budget.
        if self.is_sorted && self.kept_bytes > self.out.memory.limit() / 4 {
            let reason = "sorting needs over a quarter of broker.memory.client_bytes_max: request \
                          a page, or omit sort";
            return Err(ApiError::bad_request(reason));
        }
        let share = self.out.memory.reserve(bytes, Purpose::Request).await?;
        self.kept.push((key, text, share));
        if self.kept.len() / 2 > self.window.end {
            self.sort_kept();
        }
        Ok(())
    }

    /// Sorts the kept rows in ascending order, and drops those after the requested page.
    fn sort_kept(&mut self) {
        self.kept.sort_by(|one, other| compare(&one.0, &other.0));
        if is_reversed(self.query) {
            self.kept.drain(..self.kept.len().saturating_sub(self.window.end));
        }
        self.kept.truncate(self.window.end);
        self.kept_bytes = self.kept.iter().map(|row| row.2.bytes()).sum();
    }

    /// Returns the kept rows of the requested page, in order. Later rows are written at once.
    pub(crate) fn take_kept(&mut self) -> Vec<KeptRow> {
        if std::mem::take(&mut self.is_sorted) {
            self.sort_kept();
            if is_reversed(self.query) {
                self.kept.reverse();
            }
            self.kept.drain(..self.window.start.min(self.kept.len()));
        }
        std::mem::take(&mut self.kept)
    }

    async fn write(&mut self, text: &str) -> Result<()> {
        if self.written == 0 {
            self.open();
        }
        self.written += 1;
        self.out.item(text).await
    }

    fn open(&mut self) {
        let is_paged = parameter(self.query, "page").is_some();
        self.out.buffer.push_str(if is_paged { r#"{"items":["# } else { "[" });
    }

    pub(crate) async fn finish(mut self) -> Result<()> {
        for (_, text, _share) in self.take_kept() {
            self.write(&text).await?;
        }
        if self.written == 0 {
            self.open();
        }
        self.out.buffer.push(']');
        if parameter(self.query, "page").is_none() {
            return Ok(());
        }
        let size = self.window.len();
        let (page, pages) = (self.window.end / size, self.filtered.div_ceil(size));
        if page > pages.max(1) {
            let reason = format!("page {page} is out of range: the last one is {}", pages.max(1));
            let name = Some("page_out_of_range");
            return Err(ApiError { name, ..ApiError::bad_request(reason) });
        }
        let counts = json!({
            "total_count": self.total, "filtered_count": self.filtered, "item_count": self.written,
            "page": page, "page_size": size, "page_count": pages,
        });
        self.out.item(&counts.to_string()[1..]).await
    }
}

/// Writes a response that is already computed: an object, or a short list.
pub(crate) async fn write(response: Value, query: &Query, out: &mut Output) -> Result<()> {
    let Value::Array(rows) = response else {
        return out.item(&project(query, response).to_string()).await;
    };
    let mut list = Listing::new(query, out)?;
    for row in rows {
        if list.admits(row["name"].as_str().unwrap_or_default()).await? {
            list.push(row).await?;
        }
    }
    list.finish().await
}

fn parameter<'a>(query: &'a Query, name: &str) -> Option<&'a str> {
    query.get(name).map(String::as_str).filter(|it| !it.is_empty())
}

fn is_reversed(query: &Query) -> bool {
    parameter(query, "sort_reverse") == Some("true")
}

fn window(query: &Query, page: &str) -> Result<Range<usize>> {
    let size = parameter(query, "page_size").map_or(Ok(PAGE_SIZE), str::parse);
    let (Ok(page @ 1..), Ok(size @ 1..=PAGE_SIZE_MAX)) = (page.parse::<u32>(), size) else {
        return Err(ApiError::bad_request(format!(
            "page must be at least 1, and page_size from 1 to {PAGE_SIZE_MAX}"
        )));
    };
    Ok((page as usize - 1) * size..page as usize * size)
}

/// Returns the requested columns of an object.
pub(crate) fn project(query: &Query, item: Value) -> Value {
    match parameter(query, "columns") {
        Some(columns) => select(item, &Vec::from_iter(columns.split(','))),
        None => item,
    }
}

/// Returns the value at a dotted column path, such as `arguments.x-expires`.
fn column_value<'a>(item: &'a Value, column: &str) -> &'a Value {
    column.split('.').fold(item, |value, name| &value[name])
}

fn compare(one: &Value, other: &Value) -> Ordering {
    let number = |value: &Value| value.as_f64().unwrap_or(f64::NEG_INFINITY);
    let by_number = number(one).total_cmp(&number(other));
    by_number.then_with(|| (one.as_str(), one.as_bool()).cmp(&(other.as_str(), other.as_bool())))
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
    use kontiki_broker::memory::Memory;
    use kontiki_broker::options::MemoryOptions;

    use super::*;

    fn output(client_bytes_max: usize) -> Output {
        let memory = Memory::new(MemoryOptions { client_bytes_max, ..Default::default() });
        let chunks = tokio::sync::mpsc::channel(1).0;
        Output { buffer: String::new(), chunks, memory, peer: Default::default() }
    }

    fn parsed(query: &str) -> Query {
        form_urlencoded::parse(query.as_bytes()).into_owned().collect()
    }

    async fn run_on(rows: Value, query: &str) -> Result<Value> {
        let mut out = output(64 << 10);
        write(rows, &parsed(query), &mut out).await?;
        Ok(serde_json::from_str(&out.buffer).unwrap())
    }

    async fn run_query(query: &str) -> Result<Value> {
        let all = [("a1", 10), ("b", 5), ("A2", 9), ("a3", 100)];
        let all = all.map(|(name, n)| json!({ "name": name, "x": { "n": n, "other": 1 } }));
        run_on(json!(all), query).await
    }

    #[tokio::test]
    async fn pagination_applies_after_filtering_and_sorting() {
        let query = "name=a&sort=x.n&sort_reverse=true&page=2&page_size=2&columns=x.n";
        let page = run_query(query).await.unwrap();
        assert_eq!(page["items"], json!([{ "x": { "n": 9 } }]));
        assert_eq!(json!([page["total_count"], page["filtered_count"]]), json!([4, 3]));
    }

    #[tokio::test]
    async fn a_regular_expression_ignores_case_and_may_look_ahead() {
        let query = "page=1&use_regex=true&pagination=false&name=%5Ea(%3F!3)&columns=name";
        let page = run_query(query).await.unwrap();
        assert_eq!(page["items"], json!([{ "name": "a1" }, { "name": "A2" }]));
    }

    #[tokio::test]
    async fn sorting_keeps_only_a_page_and_stays_within_the_memory_budget() {
        let rows = Value::from_iter((0..1_000).map(|n| json!({ "n": n, "digit": n % 10 })));
        for (query, expected) in [("", [20, 30]), ("&sort_reverse=true", [979, 969])] {
            let query = format!("sort=digit&page=2&page_size=2&columns=n{query}");
            let page = run_on(rows.clone(), &query).await.unwrap();
            assert_eq!(page["items"], json!(expected.map(|n| json!({ "n": n }))), "{query}");
        }
        assert_eq!(run_on(rows, "sort=digit").await.unwrap_err().status, 400);
    }

    #[tokio::test]
    async fn rows_outside_the_page_are_counted_without_being_read() {
        for (query, expected) in [
            ("page=1&page_size=5", [5, 0, 0]),
            ("page=22&page_size=5", [0, 10, 0]),
            ("page=2&page_size=5&sort=name", [10, 10, 10]),
            ("page=1&page_size=5&sort=messages", [100, 100, 100]),
            ("page=1&page_size=5&name=q", [100, 100, 100]),
        ] {
            let (parameters, mut out, mut reads) = (parsed(query), output(0), [0_usize; 3]);
            let mut list = Listing::new(&parameters, &mut out).unwrap();
            for read in &mut reads {
                while *read < 100 && !list.skips(Some(100), *read) {
                    list.admits("q").await.unwrap();
                    *read += 1;
                }
            }
            assert_eq!((reads, list.total, list.filtered), (expected, 300, 300), "{query}");
        }
    }

    #[test]
    fn rates_sort_as_numbers() {
        let mut rates = [json!(10.5), Value::Null, json!(9), json!(0.2)];
        rates.sort_by(compare);
        assert_eq!(json!(rates), json!([null, 0.2, 9, 10.5]));
    }

    #[tokio::test]
    async fn invalid_pages_are_rejected() {
        for query in ["page=0", "page=2", "page=1&page_size=0", "page=x", "name=(&use_regex=true"] {
            let error = run_query(query).await.unwrap_err();
            assert_eq!(error.status, 400, "{query}");
            let name = if query == "page=2" { "page_out_of_range" } else { "bad_request" };
            assert_eq!(error.json()["error"], name, "{query}");
        }
    }
}
