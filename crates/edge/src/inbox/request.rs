//! Parses inbox requests. Errors never quote the request, which may hold a token or an endpoint URL.

use cluster_proto::{
    PushId,
    link::{After, INBOX_IDS_MAX, InboxCall, InboxRefusal},
    profile::ProfileChange,
    wake::{Address, Click, InboxReport},
};
use hyper::{HeaderMap, Method, header::AUTHORIZATION};
use serde::{Deserialize, de::DeserializeOwned};

use super::response::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Fetch,
    Report,
    GetAddress,
    SetAddress,
    RemoveAddress,
    SetProfile,
    Preflight,
    /// Holds the methods that the path allows.
    WrongMethod(&'static str),
    Unknown,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ReportBody {
    delivered: Vec<String>,
    displayed: Vec<String>,
    opened: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum AddressBody {
    WebPush(serde_json::Value),
    Fcm {
        token: String,
        #[serde(default)]
        installation: bool,
        keys: Option<Keys>,
        #[serde(default)]
        muted: bool,
    },
    Apns {
        token: String,
        #[serde(default)]
        sandbox: bool,
        keys: Option<Keys>,
        #[serde(default)]
        muted: bool,
    },
    Webhook {
        channel: String,
        token: String,
        keys: Option<Keys>,
        #[serde(default)]
        muted: bool,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    p256dh: String,
    auth: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProfileBody {
    language: Option<String>,
    time_zone: Option<String>,
}

impl Route {
    pub(super) fn of(method: &Method, path: &str) -> Self {
        match (path, method.as_str()) {
            ("/inbox" | "/inbox:report" | "/inbox/address" | "/inbox/profile", "OPTIONS") => Self::Preflight,
            ("/inbox", "GET") => Self::Fetch,
            ("/inbox", _) => Self::WrongMethod("GET"),
            ("/inbox:report", "POST") => Self::Report,
            ("/inbox:report", _) => Self::WrongMethod("POST"),
            ("/inbox/address", "GET") => Self::GetAddress,
            ("/inbox/address", "PUT") => Self::SetAddress,
            ("/inbox/address", "DELETE") => Self::RemoveAddress,
            ("/inbox/address", _) => Self::WrongMethod("GET, PUT, DELETE"),
            ("/inbox/profile", "POST") => Self::SetProfile,
            ("/inbox/profile", _) => Self::WrongMethod("POST"),
            _ => Self::Unknown,
        }
    }

    /// Returns the label of the metric.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Fetch => "fetch",
            Self::Report => "report",
            Self::GetAddress | Self::SetAddress | Self::RemoveAddress => "address",
            Self::SetProfile => "profile",
            Self::Preflight => "preflight",
            Self::WrongMethod(_) | Self::Unknown => "other",
        }
    }

    /// Returns the call for the leader, or `None` for a preflight.
    pub(super) fn parse(self, query: &str, body: &[u8]) -> Result<Option<InboxCall>, Failure> {
        Ok(Some(match self {
            Self::Fetch => fetch(query)?,
            Self::Report => report(body)?,
            Self::GetAddress => InboxCall::GetAddress,
            Self::SetAddress => InboxCall::SetAddress(address(body)?, None),
            Self::RemoveAddress => InboxCall::RemoveAddress,
            Self::SetProfile => InboxCall::SetProfile(profile(body)?),
            Self::Preflight => return Ok(None),
            Self::WrongMethod(allowed) => return Err(Failure::WrongMethod(allowed)),
            Self::Unknown => return Err(Failure::NotFound),
        }))
    }
}

pub(super) fn bearer(headers: &HeaderMap) -> Result<&str, InboxRefusal> {
    match headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
        _ => Err(InboxRefusal::Unauthorized),
    }
}

fn fetch(query: &str) -> Result<InboxCall, Failure> {
    let invalid = |why: &str| Failure::Invalid(why.to_owned());
    let (mut after, mut shown) = (None, None);
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*name {
            "cursor" if after.is_none() => {
                after = Some(
                    cursor(&value).ok_or_else(|| invalid("cursor must be the `next` of an earlier page"))?,
                );
            }
            "shown" if shown.is_none() => shown = Some(ids("shown", value.split_terminator(','))?),
            _ => return Err(invalid("the query may have only `cursor` and `shown`, each once")),
        }
    }
    Ok(InboxCall::Fetch { after: after.unwrap_or_default(), shown: shown.unwrap_or_default() })
}

fn cursor(text: &str) -> Option<After> {
    let (urgent, ordinary) = text.split_once('-')?;
    Some(After { urgent: id(urgent)?, ordinary: id(ordinary)? })
}

fn id(text: &str) -> Option<PushId> {
    text.parse().ok().map(PushId).filter(|id| !id.is_retained())
}

fn ids(field: &str, texts: impl IntoIterator<Item: AsRef<str>>) -> Result<Vec<PushId>, Failure> {
    let ids: Option<Vec<_>> = texts.into_iter().map(|text| id(text.as_ref())).collect();
    ids.filter(|ids| ids.len() <= INBOX_IDS_MAX).ok_or_else(|| {
        Failure::Invalid(format!("{field} must list at most {INBOX_IDS_MAX} push ids, in decimal"))
    })
}

fn report(body: &[u8]) -> Result<InboxCall, Failure> {
    let ReportBody { delivered, displayed, opened } = json(
        body,
        "an object with `delivered`, `displayed` or `opened`, each a list of push ids as strings",
    )?;
    let (texts, buttons): (Vec<_>, Vec<_>) = opened.iter().map(|text| Click::split(text)).unzip();
    let (delivered, displayed) = (ids("delivered", delivered)?, ids("displayed", displayed)?);
    let (mut report, mut clicks) = (InboxReport { delivered, displayed, opened: Vec::new() }, Vec::new());
    for (push, button) in ids("opened", texts)?.into_iter().zip(buttons) {
        match button {
            Some(button) => clicks.push(Click { push, button }),
            None => report.opened.push(push),
        }
    }
    Ok(if clicks.is_empty() { InboxCall::Report(report) } else { InboxCall::ReportClicks(report, clicks) })
}

fn profile(body: &[u8]) -> Result<ProfileChange, Failure> {
    let ProfileBody { language, time_zone } =
        json(body, "an object with the strings `language` or `time_zone`")?;
    fabric_core::profile::parse_change(language.as_deref(), time_zone.as_deref(), None)
        .map_err(|invalid| Failure::Invalid(format!("{}: {invalid}", invalid.field())))
}

fn address(body: &[u8]) -> Result<Address, Failure> {
    let key = |keys: Option<Keys>| keys.map(|keys| wake::address::key(&keys.p256dh, &keys.auth)).transpose();
    let expected = "an object with one of `webpush` (a subscription), `fcm`, `apns` and `webhook` (each with a `token`), \
         and any `muted` inside that";
    let (address, is_muted) = match json(body, expected)? {
        AddressBody::WebPush(subscription) => {
            (wake::address::web_push(subscription.to_string().as_bytes()), subscription["muted"] == true)
        }
        AddressBody::Fcm { token, installation, keys, muted } => {
            (key(keys).and_then(|key| wake::address::fcm(&token, installation, key)), muted)
        }
        AddressBody::Apns { token, sandbox, keys, muted } => {
            (key(keys).and_then(|key| wake::address::apns(&token, sandbox, key)), muted)
        }
        AddressBody::Webhook { channel, token, keys, muted } => {
            (key(keys).and_then(|key| wake::address::webhook(&channel, &token, key)), muted)
        }
    };
    let address =
        address.map_err(|invalid| Failure::Invalid(format!("{}: {}", invalid.field, invalid.why)))?;
    Ok(if is_muted { address.muted() } else { address })
}

fn json<T: DeserializeOwned>(body: &[u8], expected: &str) -> Result<T, Failure> {
    // Serde would also read a struct from an array.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err(Failure::Invalid(format!("the JSON body is an array: send {expected}")));
    }
    serde_json::from_slice(body).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        Failure::Invalid(format!("the JSON body is invalid at line {line}, column {column}: send {expected}"))
    })
}

#[cfg(test)]
mod tests {
    use cluster_proto::wake::Target;

    use super::*;

    #[test]
    fn a_query_may_be_percent_encoded_or_empty() {
        let after = After { urgent: PushId(7), ordinary: PushId(3) };
        assert_eq!(
            fetch("cursor=7-3&shown=1%2C2"),
            Ok(InboxCall::Fetch { after, shown: vec![PushId(1), PushId(2)] })
        );
        assert_eq!(fetch("shown="), Ok(InboxCall::Fetch { after: After::default(), shown: Vec::new() }));
    }

    #[test]
    fn a_malformed_or_long_query_is_refused() {
        let long = format!("shown={}", "1,".repeat(INBOX_IDS_MAX + 1));
        for query in ["cursor=7", "shown=a", "shown=-1", "shown=1&shown=2", "show=1", &long] {
            assert!(matches!(fetch(query), Err(Failure::Invalid(_))), "{query}");
        }
    }

    #[test]
    fn a_report_takes_only_its_three_lists_of_strings() {
        let opened = InboxReport { opened: vec![PushId(9_007_199_254_740_993)], ..InboxReport::default() };
        assert_eq!(report(br#"{"opened":["9007199254740993"]}"#), Ok(InboxCall::Report(opened)));
        for body in [r#"{"opened":[1]}"#, r#"{"open":["1"]}"#, r#"{"opened":"1"}"#, ""] {
            assert!(report(body.as_bytes()).is_err(), "{body}");
        }
    }

    #[test]
    fn a_button_and_a_missing_permission_are_left_out_below_level_9() {
        let opened = |ids: &[u64]| InboxReport {
            opened: ids.iter().copied().map(PushId).collect(),
            ..Default::default()
        };
        let call = report(br#"{"opened":["7/2","8"]}"#).unwrap();
        assert_eq!(call, InboxCall::ReportClicks(opened(&[8]), vec![Click { push: PushId(7), button: 1 }]));
        assert_eq!(call.to_level_8(), Ok(InboxCall::Report(opened(&[8, 7]))));
        assert!(report(br#"{"opened":["7/4"]}"#).is_err() && report(br#"{"delivered":["7/1"]}"#).is_err());

        let set = |body: &str| InboxCall::SetAddress(address(body.as_bytes()).unwrap(), None);
        let token = "ab".repeat(32);
        let [muted, plain] =
            [true, false].map(|muted| set(&format!(r#"{{"apns":{{"token":"{token}","muted":{muted}}}}}"#)));
        assert_ne!(muted, plain);
        assert_eq!(muted.to_level_8(), Ok(plain));
        assert!(set(r#"{"webhook":{"channel":"huawei","token":"a"}}"#).to_level_8().is_err());
    }

    #[test]
    fn a_terminal_sets_its_language_and_zone_but_not_its_quiet_hours() {
        let change = profile(br#"{"language":"pt_br","time_zone":""}"#).unwrap();
        assert_eq!((change.language, change.time_zone), (Some(Some("pt-BR".to_owned())), Some(None)));
        assert!(profile(br#"{"quiet_hours":"off"}"#).is_err());
        assert!(profile(br#"{"time_zone":"Berlin"}"#).unwrap_err().response().body().contains("time_zone: "));
    }

    #[test]
    fn an_address_names_exactly_one_service() {
        let token = "ab".repeat(32);
        let apns = format!(r#""apns":{{"token":"{token}","sandbox":true}}"#);
        assert_eq!(address(format!("{{{apns}}}").as_bytes()).unwrap().target, Target::ApnsSandbox(token));
        assert!(address(format!(r#"{{{apns},"fcm":{{"token":"a"}}}}"#).as_bytes()).is_err());
        assert!(address(b"{}").is_err());
    }

    #[test]
    fn an_error_does_not_quote_the_body() {
        let failure = address(br#"{"fcm":"confidential"}"#).unwrap_err();
        assert!(!failure.response().body().contains("confidential"));
    }
}
