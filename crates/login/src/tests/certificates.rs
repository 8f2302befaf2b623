//! Tests of the certificate step and of revocation lists.

use cluster_proto::{
    login::{OptionsByStep, StepOptions},
    owner::Subject,
};
use net::tls::ClientCertificate;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa,
    KeyIdMethod, KeyPair, RevokedCertParams, SanType, date_time_ymd,
};

use super::*;
use crate::certificate::{is_revoked, revocation_list};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn showing(of: &Authority, serial: u64) -> Attempt {
    let mut params =
        CertificateParams::new(["first.example".to_owned(), "second.example".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "tv-1");
    params.subject_alt_names.push(SanType::URI("urn:tv:1".try_into().unwrap()));
    params.serial_number = Some(serial.into());
    let certificate = params.signed_by(&KeyPair::generate().unwrap(), of).unwrap();
    Attempt { certificates: vec![certificate.der().clone()], ..attempt("random", "", "") }
}

fn by(claim: &str, trust: String) -> Chain {
    chain([LoginStep { terminal: claim.to_owned(), trust, ..step(LoginMethod::Certificate) }])
}

#[tokio::test]
async fn the_terminal_is_the_common_name_or_the_first_other_name_of_a_kind() {
    let attempt = showing(&authority("a"), 1);
    for (claim, id) in [("cn", "tv-1"), ("dns", "first.example"), ("uri", "urn:tv:1")] {
        assert_eq!(admitted(&by(claim, String::new()), &attempt).await.terminal.id.as_str(), id);
    }
    assert_eq!(decide(&by("email", String::new()), &attempt).await.why(), "the claim email is missing");
}

#[tokio::test]
async fn a_step_with_authorities_takes_no_certificate_of_another_of_the_same_name() {
    let (own, other) = (authority("a"), authority("a"));
    admitted(&by("cn", own.pem()), &showing(&own, 1)).await;
    assert_eq!(decide(&by("cn", own.pem()), &showing(&other, 1)).await.name(), "pass");
}

#[tokio::test]
async fn a_certificate_whose_user_is_not_its_terminal_does_not_belong_to_the_device() {
    let attempt = showing(&authority("a"), 1);
    for (claim, subject) in [
        (None, Subject::Device),
        (Some("cn"), Subject::Device),
        (Some("dns"), Subject::Person("first.example".to_owned())),
        (Some("email"), Subject::Unknown),
    ] {
        let step = LoginStep { terminal: "cn".to_owned(), ..step(LoginMethod::Certificate) };
        let options = StepOptions { user_claim: claim.map(str::to_owned), ..StepOptions::default() };
        let options = OptionsByStep([(step.id, options)].into());
        let chain = Chain::default().with(vec![step], &options, Vec::new());
        assert_eq!(admitted(&chain, &attempt).await.subject, subject);
    }
}

#[test]
fn a_list_revokes_its_serials_of_its_authority_only() {
    let (own, other, time) = (authority("a"), authority("b"), date_time_ymd(2026, 1, 1));
    let revoked = RevokedCertParams {
        serial_number: 200.into(),
        revocation_time: time,
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: time,
        next_update: date_time_ymd(2026, 2, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let lists = [revocation_list(list.signed_by(&own).unwrap().der()).unwrap()];
    let has = |of, serial| {
        is_revoked(&lists, &ClientCertificate::of_chain(&showing(of, serial).certificates).unwrap().marks)
    };
    assert!(has(&own, 200) && !has(&own, 201) && !has(&other, 200));
    let renewed = revocation_list(list.signed_by(&authority("a")).unwrap().der()).unwrap();
    assert!(!renewed.is_same_as(&lists[0]), "the list of a new key does not replace that of the old one");
    // Marks are stored: the first eight bytes of `printf 'CN=a\0\0\310' | sha256sum`.
    assert_eq!(lists[0].marks, [0x8370_ea28_b04a_1f16]);
}
