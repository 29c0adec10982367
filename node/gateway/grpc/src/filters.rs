//! Protobuf conversions for content filters.

use kontiki_broker::Error;
use kontiki_broker::subscriptions::{FilterText, Language};
use kontiki_proto::v1;
use v1::content_filter::Filter;

/// Converts a filter for the broker. An empty filter is an error; an absent one matches everything.
pub(super) fn from_wire(
    field: &str,
    filter: Option<v1::ContentFilter>,
) -> Result<Option<FilterText>, Error> {
    let Some(v1::ContentFilter { filter }) = filter else { return Ok(None) };
    let (language, text) = match filter {
        Some(Filter::Cel(text)) => (Language::Cel, text),
        Some(Filter::PolicyOnHeaders(text)) => (Language::PolicyOnHeaders, text),
        Some(Filter::PolicyOnBody(text)) => (Language::PolicyOnBody, text),
        None => {
            let expected =
                "cel, policy_on_headers or policy_on_body (omit the filter to match everything)";
            return Err(Error::invalid(field, "empty", expected));
        }
    };
    Ok(Some(FilterText { language, text }))
}

/// Converts a filter to its protobuf message.
pub(super) fn to_wire(filter: Option<FilterText>) -> Option<v1::ContentFilter> {
    let FilterText { language, text } = filter?;
    let filter = match language {
        Language::Cel => Filter::Cel(text),
        Language::PolicyOnHeaders => Filter::PolicyOnHeaders(text),
        Language::PolicyOnBody => Filter::PolicyOnBody(text),
    };
    Some(v1::ContentFilter { filter: Some(filter) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_round_trip() {
        for language in [Language::Cel, Language::PolicyOnHeaders, Language::PolicyOnBody] {
            let original = Some(FilterText { language, text: "{}".to_owned() });
            assert_eq!(from_wire("filter", to_wire(original.clone())), Ok(original));
        }
        assert_eq!(from_wire("filter", None), Ok(None));
        assert!(from_wire("filter", Some(v1::ContentFilter { filter: None })).is_err());
    }
}
