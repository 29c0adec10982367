//! Mutual challenge-response authentication of two nodes with the cluster secret, before any other
//! traffic. The secret is never transmitted, and a recorded handshake cannot be replayed.

use std::io;

use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The magic bytes that each side sends before its nonce. No other protocol starts with them.
const HELLO: &[u8; 8] = b"KONTIKI1";
const NONCE_BYTES: usize = 16;
const PROOF_BYTES: usize = 32;
/// Minimum length of a secret.
const SECRET_BYTES_MIN: usize = 16;

/// Whether a connection with this first byte starts the cluster secret handshake.
pub(crate) fn is_handshake_start(first: Option<u8>) -> bool {
    first == Some(HELLO[0])
}

/// The secret of a cluster.
#[derive(Clone)]
pub struct Secret(hmac::Key);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

type Nonce = [u8; NONCE_BYTES];

impl Secret {
    /// Creates a secret from the contents of a file, ignoring leading and trailing whitespace.
    ///
    /// # Errors
    /// The secret is shorter than 16 bytes.
    pub fn new(file: &[u8]) -> Result<Self, String> {
        let secret = file.trim_ascii();
        if secret.len() < SECRET_BYTES_MIN {
            return Err(format!(
                "secret of {} bytes is too short: the minimum is {SECRET_BYTES_MIN}",
                secret.len()
            ));
        }
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, secret)))
    }

    fn proof(&self, side: &[u8], dialer: &Nonce, listener: &Nonce) -> hmac::Tag {
        hmac::sign(&self.0, &message(side, dialer, listener))
    }

    fn check(&self, side: &[u8], dialer: &Nonce, listener: &Nonce, proof: &[u8]) -> io::Result<()> {
        let verified = hmac::verify(&self.0, &message(side, dialer, listener), proof);
        verified.map_err(|_| denied("peer has a different secret (access.peer_secret_file)"))
    }

    /// Performs the connecting side of the handshake. The listener proves the secret first.
    ///
    /// # Errors
    /// Fails if the peer does not know the secret, or on a connection error.
    pub async fn dial(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        let dialer = nonce();
        stream.write_all(&hello(&dialer)).await?;
        let listener = read_hello(stream).await?;
        let mut proof = [0; PROOF_BYTES];
        stream.read_exact(&mut proof).await?;
        self.check(b"listener", &dialer, &listener, &proof)?;
        stream.write_all(self.proof(b"dialer", &dialer, &listener).as_ref()).await?;
        stream.flush().await
    }

    /// Performs the listening side of the handshake: proves the secret, then verifies the peer.
    ///
    /// # Errors
    /// Fails if the peer does not know the secret, or on a connection error.
    pub async fn accept(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> io::Result<()> {
        let dialer = read_hello(stream).await?;
        let listener = nonce();
        let mut response = hello(&listener).to_vec();
        response.extend(self.proof(b"listener", &dialer, &listener).as_ref());
        stream.write_all(&response).await?;
        stream.flush().await?;
        let mut proof = [0; PROOF_BYTES];
        stream.read_exact(&mut proof).await?;
        self.check(b"dialer", &dialer, &listener, &proof)
    }
}

fn message(side: &[u8], dialer: &Nonce, listener: &Nonce) -> Vec<u8> {
    [side, dialer, listener].concat()
}

fn nonce() -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    SystemRandom::new().fill(&mut nonce).expect("the system random number generator is available");
    nonce
}

fn hello(nonce: &Nonce) -> [u8; HELLO.len() + NONCE_BYTES] {
    let mut all = [0; HELLO.len() + NONCE_BYTES];
    let (head, rest) = all.split_at_mut(HELLO.len());
    head.copy_from_slice(HELLO);
    rest.copy_from_slice(nonce);
    all
}

async fn read_hello(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Nonce> {
    let mut head = [0; HELLO.len()];
    stream.read_exact(&mut head).await?;
    if head != *HELLO {
        return Err(denied("peer is not a Kontiki node, or has no access.peer_secret_file"));
    }
    let mut nonce = [0; NONCE_BYTES];
    stream.read_exact(&mut nonce).await?;
    Ok(nonce)
}

fn denied(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn handshake(one: &str, other: &str) -> (io::Result<()>, io::Result<()>) {
        let (mut here, mut there) = tokio::io::duplex(256);
        let (one, other) = (Secret::new(one.as_bytes()), Secret::new(other.as_bytes()));
        let (one, other) = (one.expect("a valid secret"), other.expect("a valid secret"));
        let dial = async move { one.dial(&mut here).await };
        let accept = async move { other.accept(&mut there).await };
        tokio::join!(dial, accept)
    }

    #[tokio::test]
    async fn nodes_with_the_same_secret_authenticate() {
        let (dialed, accepted) =
            handshake("correct horse battery", " correct horse battery\n").await;
        assert!(dialed.is_ok() && accepted.is_ok(), "{dialed:?} {accepted:?}");
    }

    #[tokio::test]
    async fn different_secrets_fail_on_both_sides() {
        let (dialed, accepted) = handshake("correct horse battery", "correct horse staples").await;
        assert_eq!(dialed.expect_err("the secrets differ").kind(), io::ErrorKind::PermissionDenied);
        assert!(accepted.is_err());
    }

    #[tokio::test]
    async fn another_protocol_is_rejected_immediately() {
        let (mut here, mut there) = tokio::io::duplex(256);
        here.write_all(b"PRI * HTTP/2.0\r\n").await.unwrap();
        let secret = Secret::new(b"correct horse battery").unwrap();
        let error = secret.accept(&mut there).await.expect_err("the peer is not a node");
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
        assert!(Secret::new(b"short \n").is_err());
    }
}
