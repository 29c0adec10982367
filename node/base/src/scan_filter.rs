//! The filter of a scan or redrive. It sees values as the console shows them: decoded with their
//! schemas.

use std::sync::Arc;

use kontiki_filter::{Evaluation, Filter, Headers, Message, Meta};
use kontiki_state::filter::FilterText;

use crate::error::{Code, Error, Kind};
use crate::filters::{compile_for_scan, message_bytes, run};
use crate::name_filter::NameFilter;
use crate::validator::{Decoder, Validator};

/// Filters that must all match, and the decoder of the messages that they examine.
pub struct ScanFilter {
    filters: Vec<Filter>,
    decoder: Option<Box<dyn Decoder>>,
}

impl ScanFilter {
    /// Compiles a filter and a search text, each optional, for the messages of `source`. Only the
    /// schemas of `subjects` are used.
    ///
    /// # Errors
    /// The filter or the text is invalid, or there is no validator because the node is stopping.
    pub fn new(
        validator: Option<Arc<dyn Validator>>,
        source: &str,
        filter: Option<&FilterText>,
        search: Option<&str>,
        subjects: NameFilter,
    ) -> Result<Self, Error> {
        let filter =
            filter.map(|it| compile_for_scan(it).map_err(|error| format!("filter: {error}")));
        let filters: Result<_, _> = search.map(Filter::search).into_iter().chain(filter).collect();
        let filters = filters.map_err(|why| Error::new(Kind::Invalid, Code::INVALID_FIELD, why))?;
        let decoder = validator.ok_or_else(Error::stopping)?.decoder(source, subjects);
        Ok(Self { filters, decoder: Some(decoder) })
    }

    /// Whether the result can depend on schemas.
    pub fn decodes(&self) -> bool {
        self.decoder.is_some() && self.filters.iter().any(Filter::reads_body)
    }

    /// Returns a key as JSON, if it names its schema, and adds the work to `steps`.
    pub fn decode_key(
        &mut self,
        key: Option<&[u8]>,
        headers: &dyn Headers,
        steps: &mut u64,
    ) -> Option<Vec<u8>> {
        self.decoder.as_mut()?.key(key?, headers, steps).ok()?
    }

    /// Evaluates the filters on a stored message. The cost includes decoding.
    pub async fn evaluate(
        &mut self,
        headers: &(impl Headers + Sync),
        key: Option<&[u8]>,
        body: &[u8],
        meta: Meta<'_>,
    ) -> Evaluation {
        if self.filters.is_empty() {
            return Evaluation { matches: Ok(true), steps: 0 };
        }
        run(message_bytes(headers, key, body), || self.decode_and_match(headers, key, body, meta))
            .await
    }

    fn decode_and_match(
        &mut self,
        headers: &impl Headers,
        key: Option<&[u8]>,
        body: &[u8],
        meta: Meta<'_>,
    ) -> Evaluation {
        let mut total = Evaluation { matches: Ok(true), steps: 0 };
        let searched_key = key.filter(|_| self.filters.iter().any(Filter::has_search));
        let decoded_key = self.decode_key(searched_key, headers, &mut total.steps);
        let decoder = self.decoder.as_mut().filter(|_| self.filters.iter().any(Filter::reads_body));
        let decoded = decoder.map_or(Ok(None), |it| it.value(body, headers, &mut total.steps));
        let (is_undecodable, json) = (decoded.is_err(), decoded.unwrap_or_default());
        let message = Message::new(headers, key, json.as_deref().unwrap_or(body), meta)
            .with_undecodable_body(is_undecodable)
            .with_decoded_key(decoded_key.as_deref());
        for filter in &self.filters {
            let Evaluation { matches, steps } = filter.evaluate_with_cost(&message);
            total = Evaluation { matches, steps: total.steps + steps };
            if total.matches != Ok(true) {
                break;
            }
        }
        total
    }
}

/// A filter that sees the stored bytes.
impl From<Filter> for ScanFilter {
    fn from(filter: Filter) -> Self {
        Self { filters: vec![filter], decoder: None }
    }
}
