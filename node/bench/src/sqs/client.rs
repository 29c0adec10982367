//! A minimal client for the SQS JSON protocol.

use anyhow::ensure;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;

/// A keep-alive HTTP connection that sends unsigned SQS requests.
pub struct SqsClient(SendRequest<Full<Bytes>>);

impl SqsClient {
    pub async fn connect(address: &str) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Calls an SQS action and returns its result. A failed batch entry also counts as an error.
    pub async fn call(&mut self, action: &str, parameters: Value) -> anyhow::Result<Value> {
        let request = http::Request::post("/")
            .header("host", "localhost")
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", format!("AmazonSQS.{action}"))
            .body(Full::from(serde_json::to_vec(&parameters)?))?;
        self.0.ready().await?;
        let (head, body) = self.0.send_request(request).await?.into_parts();
        let result: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
        ensure!(head.status.is_success() && result["Failed"][0].is_null(), "{action}: {result}");
        Ok(result)
    }
}
