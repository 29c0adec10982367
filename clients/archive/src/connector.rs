//! Adds what the S3 client lacks: `AWS_CA_BUNDLE`, and the storage classes in listings.

use std::ffi::OsString;
use std::path::PathBuf;

use futures_util::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{Certificate, ClientOptions, ObjectMeta};

use crate::Error;

#[derive(Debug, Default)]
pub(crate) struct Connector {
    /// Trusted in addition to the system's certificates.
    certificates: Vec<Certificate>,
}

impl Connector {
    /// `bundle` is the value of `AWS_CA_BUNDLE`.
    pub(crate) fn new(bundle: Option<OsString>) -> Result<Self, Error> {
        // Fails only if a crypto provider is already installed.
        #[expect(deprecated, reason = "ring merely lacks post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let bundle = bundle.unwrap_or_default();
        let path = bundle.to_str().map_or_else(|| PathBuf::from(&bundle), |it| it.trim().into());
        if path.as_os_str().is_empty() {
            return Ok(Self::default());
        }
        let pem = std::fs::read(path).map_err(|error| {
            Error::Target(format!("failed to read the file in AWS_CA_BUNDLE: {error}"))
        })?;
        let this = Self { certificates: Certificate::from_pem_bundle(&pem).unwrap_or_default() };
        if this.certificates.is_empty() || this.connect(&ClientOptions::new()).is_err() {
            let text = "the file in AWS_CA_BUNDLE must hold certificates in PEM format";
            return Err(Error::Target(text.to_owned()));
        }
        Ok(this)
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let certificates = self.certificates.iter().cloned();
        let options = certificates.fold(options.clone(), ClientOptions::with_root_certificate);
        Ok(HttpClient::new(StorageClasses(ReqwestConnector::default().connect(&options)?)))
    }
}

/// Whether a listed object has a storage class that cannot be read without a retrieval.
pub(crate) fn is_archived(object: &ObjectMeta) -> bool {
    matches!(object.e_tag.as_deref(), Some("GLACIER" | "DEEP_ARCHIVE"))
}

/// The client drops the storage classes of a listing, so this passes them as the entity tags, which
/// this crate does not use. The alternative is a request for each object.
#[derive(Debug)]
struct StorageClasses(HttpClient);

impl HttpService for StorageClasses {
    fn call<'a: 'b, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        Self: 'b,
    {
        Box::pin(async move {
            let is_listing = request.uri().query().is_some_and(|it| it.contains("list-type="));
            let response = self.0.execute(request).await?;
            if !is_listing || !response.status().is_success() {
                return Ok(response);
            }
            let (head, body) = response.into_parts();
            let mut xml = String::from_utf8_lossy(&body.bytes().await?).into_owned();
            for (from, to) in [("ETag", "Unused"), ("StorageClass", "ETag")] {
                xml = xml.replace(&format!("<{from}"), &format!("<{to}"));
                xml = xml.replace(&format!("</{from}"), &format!("</{to}"));
            }
            Ok(HttpResponse::from_parts(head, xml.into()))
        })
    }
}
