//! Lets the S3 library send its requests through the node's outbound connector.

use std::{error::Error, io, time::Duration};

use http::Method;
use http_body_util::{BodyExt as _, Full, Limited};
use net::{https, pem::CaSource};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
        HttpService,
    },
};

const CONNECT_WITHIN: Duration = Duration::from_secs(4);
/// The library reads every response into memory, except the content of a file.
const RESPONSE_LEN_MAX: usize = 4 * 1024 * 1024;

#[derive(Clone, Debug)]
pub(super) struct Connector(https::Client);

impl Connector {
    pub(super) fn new(ca: Option<&CaSource>) -> io::Result<Self> {
        // Health: reported as `Kind::BackupStore`.
        https::trusting(ca, CONNECT_WITHIN).map(Self).map_err(|error| io::Error::other(format!("{error:#}")))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let is_for_file = head.method == Method::GET && head.uri.query().is_none();
        let request = http::Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));
        let response = self.0.request(request).await.map_err(|error| {
            failed(if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request }, &error)
        })?;
        let len_max =
            if is_for_file && response.status().is_success() { usize::MAX } else { RESPONSE_LEN_MAX };
        Ok(response.map(|body| {
            let body =
                Limited::new(body, len_max).map_err(|error| failed(HttpErrorKind::Interrupted, &*error));
            HttpResponseBody::new(body)
        }))
    }
}

fn failed(kind: HttpErrorKind, error: &dyn Error) -> HttpError {
    HttpError::new(kind, io::Error::other(net::error_chain(error)))
}
