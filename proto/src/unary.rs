//! The transport of all unary methods, for the generated clients and servers.
//!
//! Tonic's transport is generic over the message types, and so would be compiled for each method.
//! Here it carries type-erased messages, at the cost of an allocation for each. Streaming methods
//! keep their types, because some of them have a gRPC message for every record.
//!
//! Functions that are generic over a message prefer `match` to `map` and `?`, which would add
//! instances of their own for each message type.

use std::any::Any;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;

use prost::DecodeError;
pub use prost::Message;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codec::{BufferSettings, DecodeBuf, EnabledCompressionEncodings, EncodeBuf};
use tonic::codegen::{Body as HttpBody, BoxFuture, StdError, http};
use tonic::{GrpcMethod, Request, Response, Status};

use crate::codec::{Encode, buffers};

/// A message to be encoded. Clones share it, so that a retry needs no copy.
#[derive(Clone)]
pub struct Outgoing(Arc<dyn Encode>);

/// A received value of any type.
pub struct Incoming(Box<dyn Any + Send + Sync>);

impl Incoming {
    pub fn new<M: Any + Send + Sync>(value: M) -> Self {
        Self(Box::new(value))
    }

    /// Returns the value. Panics if its type is not `M`.
    pub fn downcast<M: Any>(self) -> M {
        let value: Box<dyn Any> = self.0;
        let Ok(value) = value.downcast() else { panic!("a message has an unexpected type") };
        *value
    }
}

/// An instance of [`decode`].
type Decode = fn(&mut DecodeBuf<'_>) -> Result<Incoming, DecodeError>;

pub fn decode<M: Message + Default + 'static>(
    buffer: &mut DecodeBuf<'_>,
) -> Result<Incoming, DecodeError> {
    match M::decode(buffer) {
        Ok(message) => Ok(Incoming::new(message)),
        Err(error) => Err(error),
    }
}

/// Restores the type of a request, for its handler.
pub fn typed_request<M: Any>(request: Request<Incoming>) -> Request<M> {
    let (metadata, extensions, message) = request.into_parts();
    Request::from_parts(metadata, extensions, message.downcast())
}

/// Restores the type of a response, for the caller.
pub fn typed_response<M: Any>(
    response: Result<Response<Incoming>, Status>,
) -> Result<Response<M>, Status> {
    match response.map(Response::into_parts) {
        Ok((metadata, message, extensions)) => {
            Ok(Response::from_parts(metadata, message.downcast(), extensions))
        }
        Err(status) => Err(status),
    }
}

/// Erases the type of a handler's response.
pub fn erased_response<M: Message + 'static>(
    response: Result<Response<M>, Status>,
) -> Result<Response<Outgoing>, Status> {
    match response {
        Ok(response) => {
            let (metadata, message, extensions) = response.into_parts();
            Ok(Response::from_parts(metadata, Outgoing(Arc::new(message)), extensions))
        }
        Err(status) => Err(status),
    }
}

#[derive(Clone, Copy)]
struct Codec(Decode);

impl tonic::codec::Codec for Codec {
    type Encode = Outgoing;
    type Decode = Incoming;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl tonic::codec::Encoder for Codec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, item: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.0.encode_exact(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

impl tonic::codec::Decoder for Codec {
    type Item = Incoming;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status> {
        (self.0)(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

/// A method with request `Q` and response `A`. Each generated client has these in `methods`.
pub struct Method<Q, A> {
    path: &'static str,
    messages: PhantomData<fn(Q) -> A>,
}

impl<Q: Message + 'static, A: Message + Default + 'static> Method<Q, A> {
    pub const fn new(path: &'static str) -> Self {
        Self { path, messages: PhantomData }
    }

    /// Returns a call of this method. Its response is an `A`.
    pub fn call(self, message: Q) -> Call {
        Call { path: self.path, message: Outgoing(Arc::new(message)), decode: decode::<A> }
    }

    /// Like [`Method::call`], for a message with metadata.
    pub fn request(self, request: Request<Q>) -> Request<Call> {
        let (metadata, extensions, message) = request.into_parts();
        Request::from_parts(metadata, extensions, self.call(message))
    }
}

/// A method and its request message.
#[derive(Clone)]
pub struct Call {
    path: &'static str,
    message: Outgoing,
    decode: Decode,
}

/// Sends a call and returns its response.
pub async fn send<T>(
    grpc: &mut tonic::client::Grpc<T>,
    request: Request<Call>,
) -> Result<Response<Incoming>, Status>
where
    T: GrpcService<Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as HttpBody>::Error: Into<StdError>,
{
    grpc.ready()
        .await
        .map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    let (metadata, mut extensions, Call { path, message, decode }) = request.into_parts();
    let (service, method) = path[1..].split_once('/').expect("a path is /SERVICE/METHOD");
    extensions.insert(GrpcMethod::new(service, method));
    let request = Request::from_parts(metadata, extensions, message);
    grpc.unary(request, http::uri::PathAndQuery::from_static(path), Codec(decode)).await
}

/// The fields of a generated server.
pub struct Server<'a, T> {
    pub inner: &'a Arc<T>,
    pub accept_compression_encodings: EnabledCompressionEncodings,
    pub send_compression_encodings: EnabledCompressionEncodings,
    pub max_decoding_message_size: Option<usize>,
    pub max_encoding_message_size: Option<usize>,
}

type HandlerFuture = BoxFuture<Response<Outgoing>, Status>;

impl<T: Send + Sync + 'static> Server<'_, T> {
    /// Decodes a request, runs its handler, and encodes the response.
    #[inline(never)]
    pub fn serve<B>(
        &self,
        request: http::Request<B>,
        decode: Decode,
        handler: fn(Arc<T>, Request<Incoming>) -> HandlerFuture,
    ) -> BoxFuture<http::Response<Body>, Infallible>
    where
        B: HttpBody + Send + 'static,
        B::Error: Into<StdError> + Send,
    {
        let inner = Arc::clone(self.inner);
        let handler = Handler(Box::new(move |request| handler(Arc::clone(&inner), request)));
        let mut grpc = tonic::server::Grpc::new(Codec(decode))
            .apply_compression_config(
                self.accept_compression_encodings,
                self.send_compression_encodings,
            )
            .apply_max_message_size_config(
                self.max_decoding_message_size,
                self.max_encoding_message_size,
            );
        Box::pin(async move { Ok(grpc.unary(handler, request).await) })
    }
}

struct Handler(Box<dyn Fn(Request<Incoming>) -> HandlerFuture + Send>);

impl tonic::server::UnaryService<Incoming> for Handler {
    type Response = Outgoing;
    type Future = HandlerFuture;

    fn call(&mut self, request: Request<Incoming>) -> HandlerFuture {
        (self.0)(request)
    }
}
