//! The context of an action, and queue authorization by cluster rules and queue policy.

use std::borrow::Cow;
use std::time::Duration;

use http::header::HOST;
use http::request::Parts;
use kontiki_broker::Session;
use kontiki_broker::access::policy::{AccessRequest, Action, Effect, Sqs};
use kontiki_broker::access::{Kind, Right};
use kontiki_broker::options::bounds::TIMEOUT_MS_DEFAULT;
use kontiki_broker::queues::QueueInfo;

use crate::fault::{Code, Fault};
use crate::gateway::Gateway;
use crate::options::Options;
use crate::wire::Input;

/// Timeout of a send or publish. The protocol has no parameter for it.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS_DEFAULT as u64);

/// Actions that an administrator may perform even if the queue's policy denies them, so that a bad
/// policy can be fixed.
const POLICY_REPAIR_ACTIONS: [Sqs; 4] =
    [Sqs::GetQueueUrl, Sqs::GetQueueAttributes, Sqs::SetQueueAttributes, Sqs::RemovePermission];

/// An authenticated request with its parsed action and parameters.
#[derive(Clone, Copy)]
pub(crate) struct RequestContext<'a> {
    pub gateway: &'a Gateway,
    pub session: &'a Session,
    pub head: &'a Parts,
    pub is_encrypted: bool,
    pub action: Action,
    pub input: Input<'a>,
}

/// A queue on which the caller is authorized to perform one action.
pub(crate) struct AuthorizedQueue<'a> {
    pub info: QueueInfo,
    /// The caller's broker session, extended with any permission that the queue's SQS policy
    /// grants.
    pub session: Cow<'a, Session>,
}

impl<'a> RequestContext<'a> {
    pub(crate) fn options(&self) -> &'a Options {
        &self.gateway.options
    }

    /// Returns the scheme and host that the client used to reach this node.
    pub(crate) fn origin(&self) -> Result<String, Fault> {
        let header = |name| self.head.headers.get(name).and_then(|value| value.to_str().ok());
        let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        let is_host =
            |host: &&str| (1..=260).contains(&host.len()) && host.bytes().all(is_host_byte);
        let invalid = || Code::InvalidAddress.with("The Host header must be HOST or HOST:PORT.");
        let host = header(HOST.as_str()).filter(is_host).ok_or_else(invalid)?;
        let is_secure = self.is_encrypted || header("x-forwarded-proto") == Some("https");
        Ok(format!("{}://{host}", if is_secure { "https" } else { "http" }))
    }

    /// Authorizes `action` on the queue named by `QueueUrl`, or else by the request path.
    pub(crate) fn queue(&self, action: Sqs) -> Result<AuthorizedQueue<'a>, Fault> {
        let path = Some(self.head.uri.path()).filter(|path| *path != "/");
        let url =
            self.input.text("QueueUrl")?.or(path).ok_or_else(|| Fault::missing("QueueUrl"))?;
        self.queue_named(&self.options().name_in_url(url)?, action, None)
    }

    /// Looks up the queue `name`, and checks that the caller may perform `action` on it. For a
    /// delivery from SNS, `topic` is the ARN of the sending topic.
    pub(crate) fn queue_named(
        &self,
        name: &str,
        action: Sqs,
        topic: Option<&str>,
    ) -> Result<AuthorizedQueue<'a>, Fault> {
        let Gateway { broker, listener, catalog, .. } = self.gateway;
        let (client, permission) = (self.session.client(), Action::Sqs(action).right());
        let info = catalog.queue_info(name);
        let user = client.principal().name();
        let is_repair = client.may_do_everything() && POLICY_REPAIR_ACTIONS.contains(&action);
        let session =
            match info.as_ref().ok().and_then(|info| self.policy_effect(info, action, topic)) {
                Some(Effect::Deny) if !is_repair => {
                    self.session.audit_denial(self.action.name(), Kind::Queue.name(), name);
                    return Err(Code::AccessDenied.with(format!(
                        "{user} is not authorized to perform sqs:{} on {name}: the queue's policy \
                     denies it.",
                        action.permission()
                    )));
                }
                Some(Effect::Allow) if !client.allowed(permission, Kind::Queue, name) => {
                    let client = client.with_right(permission, Kind::Queue, name);
                    let session = broker.session(listener.clone(), client);
                    Cow::Owned(session.with_address(self.session.address()))
                }
                Some(Effect::Allow | Effect::Deny) | None => Cow::Borrowed(self.session),
            };
        // Check the permission before reporting a failed lookup, so that an unauthorized caller
        // cannot learn which queues exist.
        self.authorize(&session, permission, Kind::Queue, name)?;
        Ok(AuthorizedQueue { info: info?, session })
    }

    /// Evaluates a queue's policy for the caller. Returns `None` if no statement applies.
    pub(crate) fn policy_effect(
        &self,
        queue: &QueueInfo,
        action: Sqs,
        topic: Option<&str>,
    ) -> Option<Effect> {
        let policy = self.gateway.policies.get_or_compile(queue, self.options())?;
        let request = self.access_request(Action::Sqs(action));
        // SNS itself delivers to the queue, so the caller's connection is irrelevant.
        let is_secure = if topic.is_some() { Some(true) } else { request.is_secure };
        policy.evaluate(&AccessRequest { topic, is_secure, ..request })
    }

    /// Describes the caller's attempt at `action`, for the evaluation of a policy.
    pub(crate) fn access_request(&self, action: Action) -> AccessRequest<'a> {
        let client = self.session.client();
        // Without access control anyone may replace a policy, so requiring TLS for configuration
        // would protect nothing. It would only lock out the tool that has just set the policy.
        let is_exempt =
            action.is_configuration() && !self.gateway.broker.authenticator().is_enabled();
        AccessRequest {
            user: client.principal().name(),
            roles: client.roles(),
            action,
            topic: None,
            endpoint: None,
            account: &self.options().account,
            // `X-Forwarded-Proto` does not count, because any client can set it.
            is_secure: Some(self.is_encrypted || is_exempt),
        }
    }

    /// Replaces a denial that may name one of `queues`, if that queue is hidden from the caller.
    pub(crate) fn redact_denial(&self, queues: &[&str], fault: Fault) -> Fault {
        let is_visible = queues.iter().all(|name| self.session.may_describe(Kind::Queue, name));
        if is_visible || fault.code != Code::AccessDenied {
            return fault;
        }
        Code::AccessDenied.with("Access to a queue that this request affects is denied.")
    }

    /// Checks that the caller has a permission on a resource. Call it before the lookup, so that
    /// errors do not reveal whether the resource exists.
    pub(crate) fn authorize(
        &self,
        session: &Session,
        permission: Right,
        kind: Kind,
        name: &str,
    ) -> Result<(), Fault> {
        Ok(session.authorize(self.action.name(), permission, kind, name)?)
    }
}
