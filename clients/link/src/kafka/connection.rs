//! One connection to a Kafka broker, with one request at a time.

use std::fmt::Display;
use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion, Request, StrBytes};
use kontiki_client::Security;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::sasl::{Credentials, Scram};

/// The versions that the link sends. Topic ids need the first, and detecting truncation the second.
pub(super) const METADATA_VERSION: i16 = 10;
pub(super) const FETCH_VERSION: i16 = 12;
/// Maximum size of a response: the largest batch that Kontiki stores, and a fetch's other batches.
const RESPONSE_BYTES_MAX: u32 = 128 << 20;
const CHECK_LOGIN: &str = "check user and password_file";

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The way to connect to the brokers of one cluster.
pub(super) struct Connector {
    pub tls: Option<Arc<ClientConfig>>,
    pub credentials: Option<Credentials>,
    pub allows_plain_text: bool,
}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    correlation_id: i32,
}

fn text(error: impl Display) -> String {
    error.to_string()
}

/// Returns the name of an error code, unless it is 0.
pub(super) fn check(code: i16) -> Result<(), String> {
    ResponseError::try_from_code(code)
        .map_or(Ok(()), |error| Err(format!("{error:?} (code {code})")))
}

impl Connector {
    /// Fails if a login would reveal the password to the network. SCRAM never sends it.
    pub(super) fn check_address(&self, address: &str) -> Result<(), String> {
        let sends_password = self.credentials.as_ref().is_some_and(|it| it.mechanism == "PLAIN");
        let is_protected = self.tls.is_some() || Security::is_loopback(address);
        if !sends_password || is_protected || self.allows_plain_text {
            return Ok(());
        }
        Err(format!(
            "PLAIN would send the password to {address} unencrypted: in the source, set tls = \
             true, or tls = false (KONTIKI_TLS=false) to allow that"
        ))
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Connection, String> {
        self.check_address(address)?;
        let tcp = TcpStream::connect(address).await.map_err(text)?;
        tcp.set_nodelay(true).map_err(text)?;
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(tcp),
            Some(config) => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
                let tls = TlsConnector::from(Arc::clone(config)).connect(name.map_err(text)?, tcp);
                Box::new(Box::pin(tls).await.map_err(|error| format!("TLS failed: {error}"))?)
            }
        };
        let mut connection = Connection { stream, correlation_id: 0 };
        let versions = connection.call(0, &ApiVersionsRequest::default()).await;
        let versions = versions.map_err(|error| format!("{error}: check the port and tls"))?;
        for (key, version) in [(ApiKey::Metadata, METADATA_VERSION), (ApiKey::Fetch, FETCH_VERSION)]
        {
            let api = versions.api_keys.iter().find(|api| api.api_key == key as i16);
            if !api.is_some_and(|api| (api.min_version..=api.max_version).contains(&version)) {
                return Err(format!(
                    "{key:?} version {version} is missing: use Kafka 2.8 or later"
                ));
            }
        }
        if let Some(credentials) = &self.credentials {
            let login = connection.log_in(credentials).await;
            login.map_err(|error| format!("authentication failed: {error}"))?;
        }
        Ok(connection)
    }
}

/// Whether the text of an error shows that a broker runs, but a login or certificate was refused.
pub(super) fn is_refusal(error: &str) -> bool {
    let signs = [CHECK_LOGIN, "invalid peer certificate", "received fatal alert"];
    signs.iter().any(|sign| error.contains(sign))
}

impl Connection {
    pub(super) async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, String> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("kontiki-link")));
        let mut frame = BytesMut::zeroed(4);
        header.encode(&mut frame, R::header_version(version)).map_err(text)?;
        request.encode(&mut frame, version).map_err(text)?;
        let length = u32::try_from(frame.len() - 4).map_err(text)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        let mut frame = self.exchange(&frame).await.map_err(text)?.freeze();
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
        if header.map_err(text)?.correlation_id != self.correlation_id {
            return Err("the response belongs to another request".to_owned());
        }
        R::Response::decode(&mut frame, version).map_err(text)
    }

    async fn exchange(&mut self, request: &[u8]) -> std::io::Result<BytesMut> {
        let closed = || std::io::Error::other("the broker closed the connection");
        self.stream.write_all(request).await?;
        self.stream.flush().await?;
        let length = match self.stream.read_u32().await {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Err(closed()),
            length => length?,
        };
        if length > RESPONSE_BYTES_MAX {
            let text = format!("a response has {length} bytes, more than {RESPONSE_BYTES_MAX}");
            return Err(std::io::Error::other(text));
        }
        let mut frame = BytesMut::with_capacity(length as usize).limit(length as usize);
        while frame.has_remaining_mut() {
            if self.stream.read_buf(&mut frame).await? == 0 {
                return Err(closed());
            }
        }
        Ok(frame.into_inner())
    }

    async fn log_in(&mut self, credentials: &Credentials) -> Result<(), String> {
        let mechanism = StrBytes::from_static_str(credentials.mechanism);
        let response =
            self.call(1, &SaslHandshakeRequest::default().with_mechanism(mechanism)).await?;
        check(response.error_code).map_err(|error| {
            let offered: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
            format!("{error}; the broker offers [{}]", offered.join(", "))
        })?;
        let Some(scram) = Scram::new(credentials) else {
            let Credentials { user, password, .. } = credentials;
            return self.authenticate(format!("\0{user}\0{password}")).await.map(drop);
        };
        let challenge = self.authenticate(scram.first_message()).await?;
        let (proof, expected) = scram.final_message(&challenge)?;
        if self.authenticate(proof).await?.split(',').next() != Some(&expected) {
            return Err("the broker does not know the password".to_owned());
        }
        Ok(())
    }

    async fn authenticate(&mut self, message: String) -> Result<String, String> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = self.call(1, &request).await?;
        check(response.error_code).map_err(|error| format!("{error}: {CHECK_LOGIN}"))?;
        Ok(String::from_utf8_lossy(&response.auth_bytes).into_owned())
    }
}
