//! The filters and pattern syntaxes of bindings, subscriptions and feeds.

use kontiki_broker::feeds::TextMatch;
use kontiki_state::filter::{FilterText, Language, PatternSyntax};
use serde::{Deserialize, Serialize};

use super::is_default;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Syntax {
    Amqp,
    Nats,
}

impl Syntax {
    pub(super) fn stored(self) -> PatternSyntax {
        if self == Self::Amqp { PatternSyntax::Amqp } else { PatternSyntax::Nats }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FilterLanguage {
    #[default]
    Cel,
    PolicyOnHeaders,
    PolicyOnBody,
}

pub(super) fn stored(text: Option<&String>, language: FilterLanguage) -> Option<FilterText> {
    let language = match language {
        FilterLanguage::Cel => Language::Cel,
        FilterLanguage::PolicyOnHeaders => Language::PolicyOnHeaders,
        FilterLanguage::PolicyOnBody => Language::PolicyOnBody,
    };
    Some(FilterText { language, text: text?.clone() })
}

pub(super) fn exported(filter: Option<&FilterText>) -> (Option<String>, FilterLanguage) {
    let language = match filter.map(|filter| filter.language) {
        None | Some(Language::Cel) => FilterLanguage::Cel,
        Some(Language::PolicyOnHeaders) => FilterLanguage::PolicyOnHeaders,
        Some(Language::PolicyOnBody) => FilterLanguage::PolicyOnBody,
    };
    (filter.map(|filter| filter.text.clone()), language)
}

/// Selects stream names or event types.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Names {
    #[serde(default, skip_serializing_if = "is_default")]
    values: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    prefixes: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    regex: String,
}

impl Names {
    pub(super) fn of(TextMatch { values, prefixes, regex }: TextMatch) -> Self {
        Self { values, prefixes, regex }
    }

    pub(super) fn stored(&self) -> TextMatch {
        let Self { values, prefixes, regex } = self.clone();
        TextMatch { values, prefixes, regex }
    }
}
