//! Permissions as RabbitMQ has them: for a user and a virtual host, three patterns over names.
//! They add to what rules allow; a rule that denies wins over them.

use kontiki_shards::Error;
use kontiki_state::catalog::access::{Kind, Right, Rights};
use serde::Deserialize;

use crate::{Client, Pattern, Scope};

/// What a user may do with the queues, exchanges and topics of one virtual host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permission(Vec<(Pattern, Rights)>);

#[derive(Deserialize)]
struct Document {
    configure: String,
    write: String,
    read: String,
}

impl Permission {
    /// Compiles the JSON document of a permission.
    ///
    /// # Errors
    /// A pattern is missing or invalid.
    pub fn parse(json: &str) -> Result<Self, Error> {
        let expected = "the patterns configure, write and read";
        let Document { configure, write, read } = serde_json::from_str(json)
            .map_err(|_| Error::invalid("the permission", "incomplete", expected))?;
        let parts = [
            (configure, Rights::of(&[Right::Create, Right::Alter, Right::Delete])),
            (write, Rights::of(&[Right::Write])),
            (read, Rights::of(&[Right::Read])),
        ];
        // The empty pattern permits nothing.
        let given = parts.into_iter().filter(|(text, _)| !text.is_empty());
        let compiled = given.map(|(text, rights)| Ok((Pattern::new(&text)?, rights)));
        compiled.collect::<Result<_, Error>>().map(Self)
    }

    /// The rights to a name of the virtual host.
    pub(crate) fn rights(&self, name: &str) -> Rights {
        let matching = self.0.iter().filter(|(pattern, _)| pattern.matches(name));
        Rights(matching.fold(0, |all, (_, rights)| all | rights.0))
    }
}

impl Client {
    /// Whether they have a cluster-wide right.
    #[must_use]
    pub fn allowed_on(&self, right: Right, scope: Scope) -> bool {
        self.allowed(right, scope.kind(), "")
    }

    /// Whether a rule denies them a right, as opposed to none granting it.
    #[must_use]
    pub fn is_denied(&self, right: Right, kind: Kind, name: &str) -> bool {
        self.known.grants.is_denied(right, kind, name)
    }

    /// Whether a rule denies them a right to some name of a virtual host, or of any.
    #[must_use]
    pub fn is_denied_any(&self, right: Right, kind: Kind, host: Option<&str>) -> bool {
        self.known.grants.is_denied_any(right, kind, host)
    }

    /// Whether one rule grants them a right to all names of a virtual host. Others may deny it.
    #[must_use]
    pub fn is_granted_all(&self, right: Right, kind: Kind, host: &str) -> bool {
        self.known.grants.is_granted_all(right, kind, host)
    }

    /// Whether a permission or a rule allows them anything in a virtual host.
    #[must_use]
    pub fn may_enter(&self, host: &str) -> bool {
        self.known.grants.may_enter(host)
    }

    /// Whether they may publish to every queue of a virtual host through its default exchange.
    #[must_use]
    pub fn may_use_default_exchange(&self, host: &str) -> bool {
        self.known.grants.may_use_default_exchange(host)
    }
}
