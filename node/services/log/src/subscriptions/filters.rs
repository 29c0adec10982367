//! Compiles subscription filters and caches the result.

use std::collections::HashMap;

use kontiki_base::{Code, Error, Kind};
use kontiki_filter::Filter;
use kontiki_lock::Mutex;
use kontiki_state::filter::FilterText;

/// Compiles a filter.
///
/// # Errors
/// The filter is invalid; the message gives the reason and the position.
pub(crate) fn compile(filter: &FilterText) -> Result<Filter, Error> {
    let to_error =
        |error| Error::new(Kind::Invalid, Code::INVALID_FIELD, format!("filter: {error}"));
    kontiki_base::filters::compile(filter).map_err(to_error)
}

/// A cache of compiled filters that approximates LRU with two maps. When the newer map reaches half
/// the limit, the older map is dropped and the newer takes its place.
#[derive(Debug)]
pub(crate) struct FilterCache {
    generations: Mutex<[HashMap<FilterText, Filter>; 2]>,
    limit: usize,
}

impl FilterCache {
    pub(crate) fn new(limit: usize) -> Self {
        Self { generations: Mutex::default(), limit }
    }

    /// Returns the compiled filter from the cache, compiling it on a miss.
    pub(crate) fn get_or_compile(&self, text: &FilterText) -> Result<Filter, Error> {
        let lookup = |generations: &mut [HashMap<FilterText, Filter>; 2]| {
            let [recent, older] = generations;
            if let Some(filter) = recent.get(text) {
                return Some(filter.clone());
            }
            let (text, filter) = older.remove_entry(text)?;
            recent.insert(text, filter.clone());
            Some(filter)
        };
        if let Some(filter) = lookup(&mut self.generations.lock()) {
            return Ok(filter);
        }
        let filter = compile(text)?;
        let mut generations = self.generations.lock();
        let [recent, older] = &mut *generations;
        recent.insert(text.clone(), filter.clone());
        if recent.len() >= self.limit.div_ceil(2) {
            *older = std::mem::take(recent);
        }
        Ok(filter)
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::filter::Language;

    use super::*;

    fn text(number: usize) -> FilterText {
        FilterText { language: Language::Cel, text: format!("meta.offset == {number}") }
    }

    #[test]
    fn used_filters_stay_cached_and_the_limit_holds() {
        let filters = FilterCache::new(8);
        for number in 0..100 {
            filters.get_or_compile(&text(0)).expect("the filter compiles");
            filters.get_or_compile(&text(number)).expect("the filter compiles");
            let [recent, older] = &*filters.generations.lock();
            assert!(recent.contains_key(&text(0)) || older.contains_key(&text(0)));
            assert!(recent.len() + older.len() <= 8);
        }
    }

    #[test]
    fn invalid_filter_error_names_the_field() {
        let wrong = FilterText { language: Language::Cel, text: "headers.a ==".to_owned() };
        let error =
            FilterCache::new(8).get_or_compile(&wrong).expect_err("the expression is incomplete");
        assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
        assert!(error.detail.starts_with("filter: "), "{error}");
    }
}
