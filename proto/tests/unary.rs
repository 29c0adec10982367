//! Calls a generated server through a generated client, without a network.

use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kontiki_proto::unary::{self, Method};
use kontiki_proto::v1::requests_client::RequestsClient;
use kontiki_proto::v1::requests_server::{Requests, RequestsServer};
use kontiki_proto::v1::{ReplyRequest, ReplyResponse, RequestRequest, RequestResponse};
use tonic::{Code, GrpcMethod, Request, Response, Status};

struct Echo;

impl Requests for Echo {
    async fn request(
        &self,
        request: Request<RequestRequest>,
    ) -> Result<Response<RequestResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let message = RequestResponse { body: message.queue.into(), ..Default::default() };
        Ok(Response::from_parts(metadata, message, extensions))
    }

    async fn reply(&self, _: Request<ReplyRequest>) -> Result<Response<ReplyResponse>, Status> {
        Err(Status::not_found("no caller"))
    }
}

fn run<T>(call: impl Future<Output = T> + Send) -> T {
    match std::pin::pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("nothing in the call waits"),
    }
}

fn request() -> Request<RequestRequest> {
    Request::new(RequestRequest { queue: "orders".into(), ..Default::default() })
}

#[test]
fn messages_metadata_extensions_and_statuses_arrive() {
    let mut client = RequestsClient::new(RequestsServer::new(Echo));
    let mut request = request();
    request.metadata_mut().insert("trace", "7".parse().unwrap());
    let response = run(client.request(request)).unwrap();
    assert_eq!(response.get_ref().body, "orders");
    assert_eq!(response.metadata().get("trace").unwrap(), "7");
    let method = response.extensions().get::<GrpcMethod>().unwrap();
    assert_eq!((method.service(), method.method()), ("kontiki.v1.Requests", "Request"));

    let status = run(client.reply(ReplyRequest::default())).unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::NotFound, "no caller"));
}

#[test]
fn each_size_limit_applies() {
    let server = || RequestsServer::new(Echo);
    for (mut client, direction) in [
        (RequestsClient::new(server().max_decoding_message_size(4)), "decoded"),
        (RequestsClient::new(server().max_encoding_message_size(4)), "encoded"),
        (RequestsClient::new(server()).max_decoding_message_size(4), "decoded"),
        (RequestsClient::new(server()).max_encoding_message_size(4), "encoded"),
    ] {
        let status = run(client.request(request())).unwrap_err();
        assert_eq!(status.code(), Code::OutOfRange);
        assert!(status.message().contains(direction), "{status}");
    }
}

#[test]
fn a_malformed_request_is_refused_with_the_name_of_its_field() {
    // `Bytes` is encoded as field 1, which is a string in the real request.
    let method = Method::<Bytes, ()>::new("/kontiki.v1.Requests/Request");
    let request = Request::new(method.call(Bytes::from_static(b"\xff")));
    let mut grpc = tonic::client::Grpc::new(RequestsServer::new(Echo));
    let status = run(unary::send(&mut grpc, request)).err().unwrap();
    assert_eq!(status.code(), Code::Internal);
    assert!(status.message().contains("RequestRequest.queue"), "{status}");
}
