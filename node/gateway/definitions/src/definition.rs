//! The definition of an object of any kind.

use kontiki_broker::Error;
use kontiki_state::catalog::{Catalog, host};
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::json;

use crate::edit::{Edit, Object, Refusal, invalid};
use crate::{kinds, ownership};

macro_rules! definitions {
    ($($variant:ident $name:literal $type:ty,)*) => {
        const NAMES: &[&str] = &[$($name),*];

        /// The definition of one object. It serializes as its fields, without its kind.
        #[derive(Debug, Clone, Serialize)]
        #[serde(untagged)]
        pub enum Definition {
            $(#[doc = concat!("The kind `", $name, "`.")] $variant(Box<$type>),)*
        }

        impl Definition {
            /// Returns the name of the kind.
            pub fn kind(&self) -> &'static str {
                match self { $(Self::$variant(_) => $name,)* }
            }

            /// Reads the fields of an object of the given kind.
            ///
            /// # Errors
            /// The kind is unknown, or a field is unknown, missing or of the wrong type.
            pub fn read<'de, D: Deserializer<'de>>(kind: &str, from: D) -> Result<Self, D::Error> {
                match kind {
                    $($name => Deserialize::deserialize(from).map(Self::$variant),)*
                    _ => Err(de::Error::unknown_variant(kind, KINDS)),
                }
            }

            fn object(&self) -> &dyn Object {
                match self { $(Self::$variant(object) => &**object,)* }
            }

            pub(crate) fn all(catalog: &Catalog) -> Vec<Self> {
                let mut all = Vec::new();
                $(all.extend(<$type>::all(catalog).into_iter().map(Box::new).map(Self::$variant));)*
                all
            }
        }
    };
}

/// The kinds that a file can have. An object depends only on those of its own or an earlier kind.
pub const KINDS: &[&str] = NAMES.split_at(1).1;

definitions! {
    // Only a plan has this kind.
    Ownership "ownership" ownership::Record,
    Parameter "parameter" kinds::parameter::Parameter,
    Subject "subject" kinds::subject::Subject,
    Schema "schema" kinds::schema::Schema,
    Converter "converter" kinds::converter::Converter,
    Topic "topic" kinds::topic::Topic,
    Queue "queue" kinds::queue::Queue,
    Exchange "exchange" kinds::exchange::Exchange,
    Binding "binding" kinds::binding::Binding,
    Subscription "subscription" kinds::subscription::Subscription<false>,
    Role "role" kinds::role::Role,
    Rule "rule" kinds::rule::Rule,
    // A feed starts to copy at once, so the rules that restrict its owner must exist.
    Feed "feed" kinds::subscription::Subscription<true>,
}

impl Definition {
    /// Returns the form in which the API carries a definition.
    pub fn to_json(&self) -> String {
        json!({ self.kind(): self }).to_string()
    }

    /// The inverse of [`to_json`](Self::to_json).
    pub fn from_json(text: &str) -> Result<Self, Error> {
        ownership::from_json(text)?.0.ok_or_else(|| invalid("invalid definition: no kind").error)
    }

    /// Returns a text that identifies the object, such as "queue jobs".
    pub fn title(&self) -> String {
        format!("{} {}", self.kind(), self.object().identity())
    }

    /// Returns a key that sorts objects in the order of their creation.
    pub(crate) fn rank(&self) -> (Option<usize>, u32) {
        (KINDS.iter().position(|kind| *kind == self.kind()), self.object().rank())
    }

    pub(crate) fn edit(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        self.object().edit(catalog)
    }

    pub(crate) fn deletion(&self, catalog: &Catalog) -> Result<Edit, Refusal> {
        self.object().deletion(catalog)
    }

    pub(crate) fn missing_target(&self, catalog: &Catalog) -> Option<String> {
        self.object().missing_target(catalog)
    }

    /// Returns the titles of the objects without which this one is deleted or stops working.
    pub(crate) fn needs(&self) -> Vec<String> {
        let mut needs = self.object().needs();
        needs.extend(self.host_title());
        needs
    }

    /// Returns the title of the virtual host whose deletion includes this object.
    pub(crate) fn host_title(&self) -> Option<String> {
        let name = self.object().name();
        let (vhost, _) = host::split(&name);
        let has_host = matches!(
            self,
            Self::Parameter(_) | Self::Topic(_) | Self::Queue(_) | Self::Exchange(_)
        );
        (has_host && vhost != host::DEFAULT).then(|| format!("parameter vhost {vhost:?}"))
    }

    pub(crate) fn is_replaceable(&self) -> bool {
        self.object().is_replaceable()
    }

    pub(crate) fn likenesses(&self) -> Vec<String> {
        self.object().likenesses()
    }
}

/// Selects objects. The default selects all.
#[derive(Debug, Clone, Default)]
pub struct Scope {
    /// Only these [`KINDS`]; empty for all.
    pub kinds: Vec<String>,
    /// Only names with this prefix.
    pub prefix: String,
}

impl Scope {
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(kind) = self.kinds.iter().find(|kind| !KINDS.contains(&kind.as_str())) {
            let expected = format!("one of {}", KINDS.join(", "));
            return Err(Error::invalid("kind", format_args!("{kind:.64}"), &expected));
        }
        Ok(())
    }

    pub(crate) fn contains(&self, one: &Definition) -> bool {
        (self.kinds.is_empty() || self.kinds.iter().any(|kind| kind == one.kind()))
            && one.object().name().starts_with(&self.prefix)
    }
}
