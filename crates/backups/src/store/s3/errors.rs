//! Shortens the errors of the S3 library for operators.
//!
//! The library quotes the server's response, which may repeat the request with its access key id and session token. So
//! only the status and the error code are kept.

use std::{error::Error, io, iter::successors};

use object_store::client::HttpError;

const CODE_LEN_MAX: usize = 64;

pub(super) fn explain(action: &str, error: &object_store::Error) -> io::Error {
    let first: &(dyn Error + 'static) = error;
    let causes = || successors(Some(first), |cause| (*cause).source());
    let why = match causes().find_map(|cause| cause.downcast_ref::<HttpError>()) {
        Some(http) => http.source().map_or_else(|| http.to_string(), ToString::to_string),
        None => of_response(&causes().last().map(ToString::to_string).unwrap_or_default()),
    };
    io::Error::other(format!("cannot {action}: {why}"))
}

fn of_response(text: &str) -> String {
    let between = |open: &str, close: char| {
        let found = text.split_once(open)?.1.split(close).next()?;
        let is_plain = found.chars().all(|c| c.is_ascii_alphanumeric() || c == ' ' || c == '.');
        (is_plain && found.len() <= CODE_LEN_MAX).then_some(found)
    };
    let code = between("<Code>", '<');
    let hint = match code.unwrap_or_default() {
        "NoSuchBucket" => "; create the bucket, or correct its name",
        "NoSuchKey" => "; check the backup's name, and that the endpoint does not contain the bucket",
        "InvalidRequest" => "; a bucket with Object Lock needs backup.s3_checksums",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" => "; check the access key",
        "AccessDenied" => "; the access key must be allowed to list, read, write and delete",
        "AuthorizationHeaderMalformed" => "; check the region",
        "RequestTimeTooSkewed" => "; set this machine's clock",
        _ => "",
    };
    match (between("status code: ", ':'), code) {
        (Some(status), Some(code)) => format!("the server responds {status} ({code}){hint}"),
        (Some(only), None) | (None, Some(only)) => format!("the server responds {only}{hint}"),
        (None, None) if text.contains("redirect") => "the server redirects; check the region".to_owned(),
        (None, None) => "the response is not that of an S3 server; check the endpoint".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_status_and_the_code_of_a_response_are_shown() {
        let refusal = "Server returned non-2xx status code: 403 Forbidden: <Error><Code>SignatureDoesNotMatch</Code>\
                       <CanonicalRequest>x-amz-security-token:secret</CanonicalRequest></Error>";
        assert_eq!(
            of_response(refusal),
            "the server responds 403 Forbidden (SignatureDoesNotMatch); check the access key"
        );
        for text in ["status code: 500 Internal Server Error: secret", "<Code>a:secret</Code>", "secret"] {
            assert!(!of_response(text).contains("secret"), "{text}");
        }
    }
}
