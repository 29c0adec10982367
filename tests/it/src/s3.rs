//! A mock S3 server on loopback with the operations that backups need: put, get, list and delete.
//! It checks credentials and body digests, and can corrupt objects, lock them and fail requests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::SocketAddrV4;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::ports;

/// The only access key id that the server accepts.
pub const KEY_ID: &str = "KEYOFATEST";
/// The secret access key. Tests check that it never appears in output.
pub const SECRET: &str = "secret-of-a-test-9f27c1";
/// The name of the only bucket.
pub const BUCKET: &str = "backups";

/// A mock S3 server. It runs until the tokio runtime shuts down.
#[derive(Debug, Clone)]
pub struct MockS3 {
    address: SocketAddrV4,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    /// If set, PUT requests for keys with this suffix never get a response.
    stall_suffix: Mutex<Option<String>>,
    stalled: watch::Sender<bool>,
    faults: Mutex<Faults>,
}

#[derive(Debug, Default)]
struct Faults {
    /// If set, the number of times that each distinct request has been received.
    attempts: Option<BTreeMap<String, usize>>,
    /// The responses to the first of these attempts.
    failures: &'static [&'static str],
    /// Keys that cannot be deleted.
    locked: BTreeSet<String>,
    /// Keys in the storage class `GLACIER`.
    archived: BTreeSet<String>,
    is_full: bool,
    requests: usize,
}

/// The responses to the first attempts of a request, after [`MockS3::throttle`]: two statuses, a
/// closed connection, and a body that ends early.
const FAILURES: [&str; 4] = [
    "HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
    "HTTP/1.1 429 Too Many Requests\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
    "",
    "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n<",
];

pub(crate) struct HttpRequest {
    method: String,
    pub(crate) path: String,
    query: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl MockS3 {
    /// Starts a server with an empty bucket.
    ///
    /// # Panics
    /// Panics if no port is free.
    pub async fn start() -> Self {
        let address = ports::free().expect("free ports");
        let listener = TcpListener::bind(address).await.expect("the port is reserved");
        let shared = Shared {
            objects: Mutex::default(),
            stall_suffix: Mutex::default(),
            stalled: watch::channel(false).0,
            faults: Mutex::default(),
        };
        let server = Self { address, shared: Arc::new(shared) };
        let serving = server.clone();
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let server = serving.clone();
                tokio::spawn(async move { server.serve(connection).await });
            }
        });
        server
    }

    /// Sets the environment variables that make a command use this server.
    pub fn configure(&self, command: &mut Command) {
        let endpoint = format!("http://{}", self.address);
        command.env("AWS_ENDPOINT_URL", endpoint).env("AWS_REGION", "eu-north-1");
        command.env("AWS_ACCESS_KEY_ID", KEY_ID).env("AWS_SECRET_ACCESS_KEY", SECRET);
    }

    fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.shared.objects.lock().expect("the mutex is not poisoned")
    }

    /// Flips a bit in the largest object whose key contains `part`, and returns the key. Calling it
    /// again restores the object.
    ///
    /// # Panics
    /// Panics if no key contains `part`.
    pub fn flip_bit(&self, part: &str) -> String {
        let mut objects = self.objects();
        let found = objects.iter_mut().filter(|(key, _)| key.contains(part));
        let (key, object) =
            found.max_by_key(|(_, object)| object.len()).expect("a matching object exists");
        let middle = object.len() / 2;
        object[middle] ^= 4;
        key.clone()
    }

    /// Makes PUT requests for keys with this suffix hang without a response. `None` turns this off.
    pub fn stall_puts(&self, suffix: Option<&str>) {
        *self.shared.stall_suffix.lock().expect("the mutex is not poisoned") =
            suffix.map(str::to_owned);
    }

    /// Waits until a PUT request hangs because of [`stall_puts`](Self::stall_puts).
    ///
    /// # Panics
    /// Never: `self` keeps the channel open.
    pub async fn wait_for_stalled_put(&self) {
        let mut reached = self.shared.stalled.subscribe();
        reached.wait_for(|reached| *reached).await.expect("`self` keeps the channel open");
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.shared.faults.lock().expect("the mutex is not poisoned")
    }

    /// Makes the first attempts of every following request fail, each in another way.
    pub fn throttle(&self) {
        self.fail_with(&FAILURES);
    }

    /// Answers the first attempt of every following request like a proxy without a backend.
    pub fn misroute(&self) {
        self.fail_with(&["HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n404 page not found"]);
    }

    fn fail_with(&self, failures: &'static [&'static str]) {
        let mut faults = self.faults();
        faults.attempts = Some(BTreeMap::new());
        faults.failures = failures;
    }

    /// Denies the deletion of the existing objects whose key contains `part`, and of no others.
    pub fn lock(&self, part: &str) {
        let locked = self.objects().keys().filter(|key| key.contains(part)).cloned().collect();
        self.faults().locked = locked;
    }

    /// Moves the existing objects whose key contains `part` to a class that cannot be read.
    pub fn archive(&self, part: &str) {
        let archived = self.objects().keys().filter(|key| key.contains(part)).cloned().collect();
        self.faults().archived = archived;
    }

    /// Sets whether every PUT request exceeds the quota.
    pub fn set_full(&self, is_full: bool) {
        self.faults().is_full = is_full;
    }

    /// Returns the number of requests since the last call.
    pub fn take_requests(&self) -> usize {
        std::mem::take(&mut self.faults().requests)
    }

    fn next_failure(&self, request: &HttpRequest) -> Option<&'static str> {
        let mut faults = self.faults();
        faults.requests += 1;
        let key = format!("{} {}", request.method, request.path);
        let failures = faults.failures;
        let attempts = faults.attempts.as_mut()?.entry(key).or_default();
        *attempts += 1;
        // Only the response to a GET has a body that the client reads.
        let is_noticed = |it: &&str| request.method == "GET" || !it.starts_with("HTTP/1.1 200");
        failures.get(*attempts - 1).copied().filter(is_noticed)
    }

    async fn serve(&self, mut connection: TcpStream) {
        let mut read = Vec::new();
        while let Some(request) = next_request(&mut connection, &mut read).await {
            if let Some(failure) = self.next_failure(&request) {
                let _ = connection.write_all(failure.as_bytes()).await;
                return;
            }
            let (status, body) = self.respond(request).await;
            let head = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {}\r\nETag: \"1\"\r\n\
                 Last-Modified: Thu, 24 Dec 2026 18:00:00 GMT\r\n\r\n",
                body.len()
            );
            let sent = [head.into_bytes(), body].concat();
            if connection.write_all(&sent).await.is_err() {
                return;
            }
        }
    }

    async fn respond(&self, request: HttpRequest) -> (&'static str, Vec<u8>) {
        if !is_signed(&request) {
            return ("403 Forbidden", b"<Error><Code>AccessDenied</Code></Error>".to_vec());
        }
        let key =
            request.path.strip_prefix(&format!("/{BUCKET}")).map(|key| &key[1.min(key.len())..]);
        let Some(key) = key else { return ("404 Not Found", Vec::new()) };
        match request.method.as_str() {
            // As in a bucket with Object Lock.
            "PUT" if !has_checksum(&request) => {
                ("400 Bad Request", b"<Error><Code>InvalidRequest</Code></Error>".to_vec())
            }
            "PUT" if self.faults().is_full => {
                ("403 Forbidden", b"<Error><Code>QuotaExceeded</Code></Error>".to_vec())
            }
            "GET" if self.faults().archived.contains(key) => {
                ("403 Forbidden", b"<Error><Code>InvalidObjectState</Code></Error>".to_vec())
            }
            "DELETE" if self.faults().locked.contains(key) => {
                ("403 Forbidden", b"<Error><Code>AccessDenied</Code></Error>".to_vec())
            }
            "DELETE" => {
                self.objects().remove(key);
                ("204 No Content", Vec::new())
            }
            "PUT" => {
                let stall_suffix =
                    self.shared.stall_suffix.lock().expect("the mutex is not poisoned").clone();
                if stall_suffix.is_some_and(|suffix| key.ends_with(&suffix)) {
                    self.shared.stalled.send_replace(true);
                    std::future::pending::<()>().await;
                }
                self.objects().insert(key.to_owned(), request.body);
                ("200 OK", Vec::new())
            }
            "GET" if key.is_empty() => ("200 OK", self.list(&request.query).into_bytes()),
            "GET" => match self.objects().get(key) {
                Some(object) => ("200 OK", object.clone()),
                None => ("404 Not Found", b"<Error><Code>NoSuchKey</Code></Error>".to_vec()),
            },
            _ => ("405 Method Not Allowed", Vec::new()),
        }
    }

    /// Returns a `ListBucketResult` with the objects under the query's prefix. With a delimiter,
    /// it has the common prefixes instead of the objects under them.
    fn list(&self, query: &str) -> String {
        let prefix = query.split('&').find_map(|pair| pair.strip_prefix("prefix="));
        let prefix = prefix.unwrap_or_default().replace("%2F", "/");
        let mut text = "<ListBucketResult><IsTruncated>false</IsTruncated>".to_owned();
        let (is_flat, archived) = (!query.contains("delimiter="), self.faults().archived.clone());
        let is_listed =
            |key: &str| key.strip_prefix(&prefix).is_some_and(|it| is_flat || !it.contains('/'));
        for (key, object) in self.objects().iter().filter(|(key, _)| is_listed(key)) {
            let class = if archived.contains(key) { "GLACIER" } else { "STANDARD" };
            write!(
                text,
                "<Contents><Key>{key}</Key><Size>{}</Size><StorageClass>{class}</StorageClass>\
                 <ETag>1</ETag><LastModified>2026-12-24T18:00:00Z</LastModified></Contents>",
                object.len()
            )
            .expect("writing to a String cannot fail");
        }
        if is_flat {
            return text + "</ListBucketResult>";
        }
        let mut directories: Vec<String> = self
            .objects()
            .keys()
            .filter_map(|key| Some(key.strip_prefix(&prefix)?.split_once('/')?.0.to_owned()))
            .collect();
        directories.dedup();
        for directory in directories {
            let directory =
                format!("<CommonPrefixes><Prefix>{prefix}{directory}/</Prefix></CommonPrefixes>");
            text.push_str(&directory);
        }
        text + "</ListBucketResult>"
    }
}

fn has_checksum(request: &HttpRequest) -> bool {
    let expected = BASE64.encode(Sha256::digest(&request.body));
    request.headers.get("x-amz-checksum-sha256") == Some(&expected)
}

/// Whether the request has the expected key id and region, and a body that matches its SHA-256
/// header. The signature itself is not verified.
fn is_signed(request: &HttpRequest) -> bool {
    let header = |name: &str| request.headers.get(name).map(String::as_str).unwrap_or_default();
    let credential = format!("AWS4-HMAC-SHA256 Credential={KEY_ID}/");
    let mut digest = String::new();
    for byte in Sha256::digest(&request.body) {
        write!(digest, "{byte:02x}").expect("writing to a String cannot fail");
    }
    let authorization = header("authorization");
    authorization.starts_with(&credential)
        && authorization.contains("/eu-north-1/s3/aws4_request")
        && header("x-amz-content-sha256") == digest
}

pub(crate) async fn next_request(
    connection: &mut TcpStream,
    read: &mut Vec<u8>,
) -> Option<HttpRequest> {
    let mut more = vec![0; 64 << 10];
    let head_bytes = loop {
        if let Some(at) = read.windows(4).position(|four| four == b"\r\n\r\n") {
            break at + 4;
        }
        let count = connection.read(&mut more).await.ok().filter(|count| *count > 0)?;
        read.extend_from_slice(&more[..count]);
    };
    let head = String::from_utf8_lossy(&read[..head_bytes]).into_owned();
    let mut lines = head.lines();
    let mut first = lines.next()?.split(' ');
    let (method, target) = (first.next()?.to_owned(), first.next()?.to_owned());
    let headers: BTreeMap<String, String> = lines
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        .collect();
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    while read.len() < head_bytes + length {
        let count = connection.read(&mut more).await.ok().filter(|count| *count > 0)?;
        read.extend_from_slice(&more[..count]);
    }
    let rest = read.split_off(head_bytes + length);
    let body = std::mem::replace(read, rest).split_off(head_bytes);
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    Some(HttpRequest { method, path: path.to_owned(), query: query.to_owned(), headers, body })
}
