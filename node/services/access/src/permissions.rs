//! RabbitMQ-style permissions: three name patterns (configure, write, read) per user and virtual
//! host. They add to the rights from allow rules; deny rules override them.

use kontiki_base::Error;
use kontiki_state::catalog::access::{Kind, Right, Rights};
use serde::Deserialize;

use crate::roles::{self, CERTIFICATE, certificate_user};
use crate::{Client, Pattern, Scope};

/// A user's rights on the queues, exchanges and topics of one virtual host.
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
    pub fn parse(json: &str) -> Result<Self, Error> {
        let expected = "the patterns configure, write and read";
        let Document { configure, write, read } = serde_json::from_str(json)
            .map_err(|_| Error::invalid("permission", "incomplete", expected))?;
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

    /// Returns the rights on `name`, a name within the virtual host.
    pub(crate) fn rights(&self, name: &str) -> Rights {
        let matching = self.0.iter().filter(|(pattern, _)| pattern.matches(name));
        Rights(matching.fold(0, |all, (_, rights)| all | rights.0))
    }
}

impl Client {
    /// Whether the client has a cluster-wide right.
    pub fn allowed_on(&self, right: Right, scope: Scope) -> bool {
        self.allowed(right, scope.kind(), "")
    }

    /// Whether a rule explicitly denies `right`, as opposed to no rule granting it.
    pub fn is_denied(&self, right: Right, kind: Kind, name: &str) -> bool {
        self.identity.grants.is_denied(right, kind, name)
    }

    /// Whether a rule or policy denies `right` on any name in `host`, or anywhere if `None`.
    pub fn is_denied_any(&self, right: Right, kind: Kind, host: Option<&str>) -> bool {
        self.identity.grants.is_denied_any(right, kind, host)
            || self.is_denied_any_by_policy(right, kind, host)
    }

    /// Whether the policy of an SQS queue or SNS topic denies `right` on it.
    pub fn is_denied_by_policy(&self, right: Right, kind: Kind, name: &str) -> bool {
        self.identity.grants.denied_by_policy(kind, name).has(right)
    }

    /// Like [`is_denied_any`](Self::is_denied_any), for the policies of SQS and SNS alone.
    pub fn is_denied_any_by_policy(&self, right: Right, kind: Kind, host: Option<&str>) -> bool {
        self.identity.grants.policy_denials.as_ref().is_some_and(|it| it.has_any(right, kind, host))
    }

    /// Returns the user that only the client's certificate reaches, if it logged in with one.
    pub fn certificate_user(&self) -> Option<String> {
        roles::has(self.roles(), CERTIFICATE).then(|| certificate_user(self.principal().name()))
    }

    /// Returns the client for a gateway that evaluates the policies of SQS and SNS itself.
    #[must_use]
    pub fn without_policy_denials(mut self) -> Self {
        if self.identity.grants.policy_denials.is_some() {
            std::sync::Arc::make_mut(&mut self.identity).grants.policy_denials = None;
        }
        self
    }

    /// Whether a rule grants `right` on some name, or a permission might. Deny rules may apply.
    pub fn is_granted_any(&self, right: Right, kind: Kind) -> bool {
        self.identity.grants.is_granted_any(right, kind)
    }

    /// Whether a single rule grants `right` on all names in `host`. Deny rules may still apply.
    pub fn is_granted_all(&self, right: Right, kind: Kind, host: &str) -> bool {
        self.identity.grants.is_granted_all(right, kind, host)
    }

    /// Whether a permission or a rule grants the client any right in a virtual host.
    pub fn may_access_host(&self, host: &str) -> bool {
        self.identity.grants.may_access_host(host)
    }

    /// Whether the client may publish to every queue of a virtual host through its default
    /// exchange, unless a policy denies it.
    pub fn may_use_default_exchange(&self, host: &str) -> bool {
        self.identity.grants.may_use_default_exchange(host)
    }
}
