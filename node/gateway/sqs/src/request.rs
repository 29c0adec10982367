//! Handles a request: reads the body, verifies the signature, parses the parameters and runs the
//! action.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, Request, Response, header};
use kontiki_broker::access::Right;
use kontiki_broker::access::policy::{Action, Service, Sns, Sqs};
use kontiki_broker::{Client, Kind};
use kontiki_gateway::browser;
use kontiki_gateway::http::{
    BodyError, BodyLimits, Handler, Incoming, Peer, ResponseFuture, evictable, read_body,
};
use md5::{Digest as _, Md5};

use crate::call::RequestContext;
use crate::fault::{Code, Fault, truncated};
use crate::gateway::Gateway;
use crate::names::is_queue_path;
use crate::options::Options;
use crate::signature::Signature;
use crate::wire::{self, Input, WireProtocol, Writer};
use crate::{sns, sqs};

const TARGET: &str = "x-amz-target";
const JSON: &str = "application/json";

impl Handler for Gateway {
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a> {
        Box::pin(handle_request(self, peer, request))
    }
}

async fn handle_request(
    gateway: &Gateway,
    peer: &Peer,
    request: Request<Incoming>,
) -> Response<Bytes> {
    let (head, body) = request.into_parts();
    let protocol =
        if head.headers.contains_key(TARGET) { WireProtocol::Json } else { WireProtocol::Query };
    // Some HTTP libraries list JSON first by default, and their users may be parsing XML.
    let prefers_json = head.headers.get(header::ACCEPT).is_some_and(|types| types == JSON);
    let mut out = Writer::new(protocol, prefers_json);
    // SQS omits an empty `Failed` list, and the Java SDK's `hasFailed()` is true for one. Other
    // clients keep it, because their programs may rely on its presence.
    let agent = head.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    out.omits_empty_failures = agent.is_some_and(|agent| agent.contains("aws-sdk-java/"));
    let result = execute(gateway, peer, &head, body, &mut out).await;
    let id = gateway.unique_id().to_string();
    // Response headers never echo client input.
    let mut response = Response::builder().header("x-amzn-requestid", &id);
    let bytes = match result {
        Ok(()) => out.finish(&id),
        Err(fault) => {
            response = response.status(fault.code.status());
            if protocol == WireProtocol::Json {
                let (code, side) = (fault.code.name(Service::Sqs), fault.code.error_type());
                response = response.header("x-amzn-query-error", format!("{code};{side}"));
            }
            out.fail(&fault, &id)
        }
    };
    let is_query_json = protocol == WireProtocol::Query && bytes.starts_with(b"{");
    let content_type = if is_query_json { JSON } else { protocol.content_type() };
    let response = response.header(header::CONTENT_TYPE, content_type);
    let body = evictable(bytes, &gateway.memory, peer);
    response.body(body).expect("the status and headers contain no client input")
}

async fn execute(
    gateway: &Gateway,
    peer: &Peer,
    head: &Parts,
    body: Incoming,
    out: &mut Writer,
) -> Result<(), Fault> {
    if head.method != Method::POST && head.method != Method::GET {
        return Err(Code::MethodNotAllowed.with("Only the GET and POST methods are supported."));
    }
    if browser::is_from_page(&head.headers) {
        return Err(Code::AccessDenied.with(browser::REFUSAL));
    }
    let limits = BodyLimits {
        bytes_max: gateway.options.request_bytes_max,
        rejects_early: true,
        timeout: Duration::from_millis(gateway.options.body_ms),
        memory_factor: 2,
        // Requests up to this size are exempt from the memory limit, so that consumers can still
        // receive and delete messages when memory is low.
        small_bytes: 4 << 10,
    };
    let body = read_body(body, &gateway.memory, limits).await;
    let (body, _body_share) = body.map_err(|error| body_fault(error, &gateway.options))?;
    let client = authenticate(gateway, peer, head, &body)?;
    check_digest(head, &body)?;
    let (parameters, values) = match out.protocol() {
        WireProtocol::Json => wire::json::parse(&body)?,
        WireProtocol::Query => wire::query::parse(head.uri.query().unwrap_or_default(), &body)?,
    };
    let _tree_share = wire::reserve_values(values, &gateway.memory)?;
    let input = Input::new(&parameters, out.protocol());
    let action = parse_action(head, input)?;
    out.begin(action);
    // An image on any page causes such a request.
    let is_unsigned_get = head.method == Method::GET && !gateway.needs_signatures();
    if is_unsigned_get
        && action.right() != Right::Describe
        && browser::is_from_browser(&head.headers)
    {
        let text = "A browser may not change anything: send a POST request from a program.";
        return Err(Code::AccessDenied.with(text));
    }
    let session = gateway.broker.session(gateway.listener.clone(), client);
    let session = &session.with_address(peer.info.remote_address());
    session.await_rights().await;
    let call =
        &RequestContext { gateway, session, head, is_encrypted: peer.is_encrypted, action, input };
    match action {
        Action::Sqs(action) => sqs::dispatch(action, call, out).await,
        Action::Sns(action) => sns::dispatch(action, call, out).await,
        Action::GetCallerIdentity => {
            let (account, user) = (&gateway.options.account, session.client().principal().name());
            out.text("Arn", &format!("arn:aws:iam::{account}:user/{user}"));
            out.text("UserId", user);
            out.text("Account", account);
            Ok(())
        }
    }
}

fn body_fault(error: BodyError, options: &Options) -> Fault {
    let (max, ms) = (options.request_bytes_max, options.body_ms);
    match error {
        BodyError::TooLarge => Code::RequestEntityTooLarge.with(format!(
            "The request body exceeds the limit of {max} bytes (sqs.request_bytes_max)."
        )),
        BodyError::Timeout => Code::RequestTimeout
            .with(format!("The request body was not received within {ms} ms (sqs.body_ms).")),
        BodyError::Read(error) => {
            Code::Serialization.with(format!("Failed to read the request body: {error}."))
        }
        BodyError::Memory(error) => error.into(),
    }
}

fn authenticate(
    gateway: &Gateway,
    peer: &Peer,
    head: &Parts,
    body: &[u8],
) -> Result<Client, Fault> {
    if !gateway.needs_signatures() {
        return Ok(gateway.catalog.client().clone());
    }
    let from = peer.info.remote_address().map(|address| address.ip());
    let authenticator =
        gateway.broker.authenticator().with_protocol(gateway.listener.protocol.name());
    let signature = Signature::from_request(head)
        .inspect_err(|_| authenticator.record_invalid_signature("", from))?;
    let in_scope = signature.check_scope(gateway.catalog.wall_ms());
    in_scope
        .inspect_err(|_| authenticator.record_invalid_signature(signature.access_key_id(), from))?;
    let mut is_mismatch = false;
    let authenticated =
        authenticator.authenticate_signed(signature.access_key_id(), from, |secret| {
            is_mismatch = !signature.matches(head, body, secret);
            !is_mismatch
        });
    let client = authenticated.map_err(|error| {
        match (is_mismatch, error.kind == Kind::Denied) {
        (true, _) => Code::SignatureDoesNotMatch.with(
            "The request signature we calculated does not match the signature you provided. Check \
             your secret access key, and that no proxy changes a signed header such as Host.",
        ),
        (false, true) => Code::InvalidClientTokenId.with(error.detail),
        (false, false) => error.into(),
    }
    })?;
    peer.info.charge_to(&client)?;
    // This gateway evaluates policies itself, action by action.
    Ok(client.without_policy_denials())
}

/// Verifies the `Content-MD5` header, if present (RFC 1864).
fn check_digest(head: &Parts, body: &[u8]) -> Result<(), Fault> {
    match head.headers.get("content-md5") {
        Some(given) if *given != BASE64_STANDARD.encode(Md5::digest(body)) => {
            Err(Code::BadDigest.with("The Content-MD5 header does not match the request body."))
        }
        Some(_) | None => Ok(()),
    }
}

fn parse_action(head: &Parts, input: Input<'_>) -> Result<Action, Fault> {
    let sqs = |name| Sqs::named(name).map(Action::Sqs);
    let sns = |name| Sns::named(name).map(Action::Sns);
    let (name, action) = if let Some(target) = head.headers.get(TARGET) {
        let target = target.to_str().unwrap_or_default();
        (target, target.strip_prefix("AmazonSQS.").and_then(sqs))
    } else {
        let missing = "This is the endpoint for SQS and SNS. The request must contain the \
                       parameter Action or the header X-Amz-Target.";
        let is_on_queue = is_queue_path(head.uri.path());
        let code = if is_on_queue { Code::UnknownOperationException } else { Code::MissingAction };
        let name = input.text("Action")?.ok_or_else(|| code.with(missing))?;
        // Both services have an `AddPermission` action; the API version identifies SNS.
        let is_sns = input.text("Version")? == Some("2010-03-31");
        let action = if is_sns { sns(name) } else { sqs(name).or_else(|| sns(name)) };
        let action = action.or((name == "GetCallerIdentity").then_some(Action::GetCallerIdentity));
        let is_global = matches!(action, Some(Action::Sqs(Sqs::CreateQueue | Sqs::ListQueues)));
        (name, action.filter(|_| !(is_on_queue && is_global)))
    };
    action.ok_or_else(|| {
        let name = truncated(name);
        Code::InvalidAction.with(format!("The action {name} is not valid for this endpoint."))
    })
}
