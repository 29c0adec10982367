//! Server-side search, sorting and pagination, which keep responses small for lists of any length.

use std::cmp::Ordering;

use kontiki_broker::Error;
use serde::Serialize;

/// Maximum length of a query string. The console itself never sends a longer one.
const QUERY_BYTES_MAX: usize = 4_096;
/// Maximum length of a search term, equal to that of a queue name.
const SEARCH_BYTES_MAX: usize = 1_024;
/// Default and maximum rows per page.
const SIZE_DEFAULT: usize = 50;
const SIZE_MAX: usize = 200;

/// Search, sort and pagination parameters of a list request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListQuery {
    /// Substring to search for in names, in lowercase.
    search: String,
    /// The column to sort by; `None` sorts by name.
    sort: Option<String>,
    descending: bool,
    /// Page number, starting at 1.
    page: usize,
    size: usize,
}

/// The rows of one page.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct ListPage<T> {
    pub(crate) rows: Vec<T>,
    /// Total number of rows in the list, including those that do not match the search.
    pub(crate) total: usize,
    pub(crate) found: usize,
    /// The number of this page, out of `pages`.
    pub(crate) page: usize,
    pub(crate) pages: usize,
}

/// The first rows of a list that has no pages.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Top<T> {
    rows: Vec<T>,
    total: usize,
}

impl<T> Top<T> {
    pub(crate) fn of(rows: impl ExactSizeIterator<Item = T>, max: usize) -> Self {
        Self { total: rows.len(), rows: rows.take(max).collect() }
    }
}

/// The response of a route that takes the query parameter `cursor`.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct ScanPart<T> {
    pub(crate) rows: Vec<T>,
    /// The number of records that this request examined.
    pub(crate) scanned: u64,
    /// An estimate of the records that are left; null if unknown.
    pub(crate) remaining: Option<u64>,
    /// The cursor of the next part; null at the end.
    pub(crate) next: Option<String>,
}

/// A sortable column: its name and its sort key.
pub(crate) type Column<T> = (&'static str, fn(&T) -> f64);

impl ListQuery {
    /// Parses a query string. Unknown parameters are ignored.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        if text.len() > QUERY_BYTES_MAX {
            let expected = format!("at most {QUERY_BYTES_MAX}");
            return Err(Error::invalid("query length", text.len(), &expected));
        }
        let mut query = Self {
            search: String::new(),
            sort: None,
            descending: false,
            page: 1,
            size: SIZE_DEFAULT,
        };
        for (key, value) in form_urlencoded::parse(text.as_bytes()) {
            match &*key {
                "search" if value.len() > SEARCH_BYTES_MAX => {
                    let expected = format!("at most {SEARCH_BYTES_MAX} bytes");
                    return Err(Error::invalid("search", value.len(), &expected));
                }
                "search" => query.search = value.trim().to_lowercase(),
                "sort" => {
                    let column = value.strip_prefix('-');
                    query.descending = column.is_some();
                    query.sort = Some(column.unwrap_or(&value).to_owned());
                }
                "page" => query.page = number("page", &value, usize::MAX)?,
                "size" => query.size = number("size", &value, SIZE_MAX)?,
                _ => {}
            }
        }
        Ok(query)
    }

    /// Filters, sorts and paginates `rows`, which must be sorted by name. A page number past the
    /// end returns the last page.
    ///
    /// # Errors
    /// The sort column does not exist.
    pub(crate) fn select<'a, T: 'a, R>(
        &self,
        rows: impl Iterator<Item = &'a T>,
        name: impl Fn(&T) -> &str,
        columns: &[Column<T>],
        to_row: impl Fn(&'a T) -> R,
    ) -> Result<ListPage<R>, Error> {
        let mut total = 0;
        let rows = rows.inspect(|_| total += 1);
        let mut found: Vec<&T> = rows.filter(|row| contains(name(row), &self.search)).collect();
        match self.sort.as_deref() {
            None | Some("name") if self.descending => found.reverse(),
            None | Some("name") => {}
            Some(sort) => {
                let column = columns.iter().find(|(name, _)| *name == sort);
                let (_, value) = column.ok_or_else(|| unknown_column(sort, columns))?;
                let order = |one: &&T, other: &&T| -> Ordering {
                    let order = value(one).total_cmp(&value(other));
                    if self.descending { order.reverse() } else { order }
                };
                // The sort is stable, so ties stay ordered by name.
                found.sort_by(order);
            }
        }
        let pages = found.len().div_ceil(self.size).max(1);
        let page = self.page.min(pages);
        let rows = found.iter().skip((page - 1) * self.size).take(self.size);
        let rows = rows.map(|row| to_row(row)).collect();
        Ok(ListPage { rows, total, found: found.len(), page, pages })
    }
}

fn number(field: &str, text: &str, max: usize) -> Result<usize, Error> {
    let number = text.parse().ok().filter(|number| (1..=max).contains(number));
    let expected =
        || if max == usize::MAX { "1 or more".to_owned() } else { format!("1 to {max}") };
    number.ok_or_else(|| Error::invalid(field, format!("{text:?}"), &expected()))
}

fn unknown_column<T>(sort: &str, columns: &[Column<T>]) -> Error {
    let names: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
    let expected = format!("one of name, {}, optionally prefixed with -", names.join(", "));
    Error::invalid("sort", format!("{sort:?}"), &expected)
}

/// Whether `text` contains `part`, ignoring case.
fn contains(text: &str, part: &str) -> bool {
    if !text.is_ascii() {
        return text.to_lowercase().contains(part);
    }
    let windows = || text.as_bytes().windows(part.len());
    part.is_empty() || windows().any(|some| some.eq_ignore_ascii_case(part.as_bytes()))
}

#[cfg(test)]
mod tests;
