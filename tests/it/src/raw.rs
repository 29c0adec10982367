//! Calls any gRPC method with an already encoded request.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::requests::Method;

/// Time to wait for a response. A stream that stays silent this long counts as accepted.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(700);

/// The first response to a call.
#[derive(Debug)]
pub enum RawResponse {
    /// An encoded message; empty if none arrived before the timeout.
    Bytes(Bytes),
    /// The call's error status.
    Failed(Status),
}

/// Calls a method, with an optional `authorization` header.
pub async fn call(channel: Channel, method: &Method, authorization: Option<&str>) -> RawResponse {
    let mut request = Request::new(tokio_stream::once(Bytes::from(method.request.clone())));
    request.set_timeout(RESPONSE_TIMEOUT);
    if let Some(header) = authorization {
        let value: MetadataValue<_> = header.parse().expect("the header is ASCII");
        request.metadata_mut().insert("authorization", value);
    }
    let response = async {
        let mut grpc = Grpc::new(channel);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = method.path.parse().expect("the method path is valid");
        let mut responses = grpc.streaming(request, path, RawCodec).await?.into_inner();
        Ok::<_, Status>(responses.message().await?.unwrap_or_default())
    };
    match tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
        Ok(Ok(bytes)) => RawResponse::Bytes(bytes),
        Ok(Err(status)) => RawResponse::Failed(status),
        Err(_) => RawResponse::Bytes(Bytes::new()),
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
