//! Checks that the released reasons and status codes are unchanged.

use recorded::kept;

use crate::{reason::Reason, status};

#[test]
fn every_released_reason_still_has_its_code_and_every_code_its_http_status() {
    let reasons = Reason::ALL.iter();
    let reasons =
        reasons.map(|reason| format!("reason {}: {}", reason.name(), status::code_name(reason.code())));
    let codes = status::CODES.iter().map(|(_, name, http)| format!("code {name}: HTTP {http}"));
    kept::compare("reasons.txt", &reasons.chain(codes).collect());
}
