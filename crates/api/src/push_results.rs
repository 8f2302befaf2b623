//! Converts between the response to a push and its result in a batch or stream.

use cluster_grpc::admin::{PushResponse, PushResult};
use tonic::{Code, Status};
use tonic_types::ErrorInfo;

use crate::{reason, status};

pub(crate) fn of(index: u64, answer: Result<PushResponse, Status>) -> PushResult {
    match answer {
        Ok(response) => PushResult { index, response: Some(response), ..Default::default() },
        Err(status) => {
            let ErrorInfo { reason, metadata, .. } = reason::info(&status);
            PushResult {
                index,
                response: None,
                code: status.code() as u32,
                code_name: Some(status::code_name(status.code()).to_owned()),
                message: status.message().to_owned(),
                reason,
                metadata,
            }
        }
    }
}

/// Returns what `Push` would have returned.
pub(crate) fn into_response(result: PushResult) -> Result<PushResponse, Status> {
    let PushResult { response, code, message, reason, metadata, .. } = result;
    match (Code::from_i32(code as i32), response) {
        (Code::Ok, Some(response)) => Ok(response),
        (Code::Ok, None) => Err(status::unknown("the leader's response has no result for this push")),
        (code, _) => Err(reason::rebuild(code, &reason, metadata, message)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reason::Reason;

    #[test]
    fn every_refusal_survives_a_batch_with_its_details() {
        let limited = Reason::RateExceeded.status_with([(reason::WAIT_MS, "250".to_owned())], "too fast");
        let plain = Reason::ALL.iter().map(|reason| reason.status("why"));
        for status in plain.chain([limited]) {
            let back = into_response(of(0, Err(status.clone()))).expect_err("refused");
            assert_eq!((back.code(), back.message()), (status.code(), status.message()));
            assert_eq!(back.details(), status.details(), "{status:?}");
        }
    }
}
