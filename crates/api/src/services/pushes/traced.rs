//! Creates the OpenTelemetry spans of a push, from its call to its commit. The message's user properties carry the
//! trace context on to the leader's dispatch and to terminals.

use cluster_grpc::admin::{PushRequest, PushResponse};
use cluster_proto::{
    MessageProperties,
    limits::PROPERTIES_LEN_MAX,
    trace::{TRACEPARENT, TRACESTATE, TraceContext},
};
use net::spans::{self, Span, Value};
use tonic::{Status, metadata::MetadataMap};

use super::request::properties_len;
use crate::services::validate;

/// What W3C Trace Context asks to be passed on at least; a longer one is left out.
const TRACESTATE_LEN_MAX: usize = 512;
/// Of an app's name that may be none.
const NAME_CHARS_MAX: usize = 64;

/// The trace that a call says it is part of.
#[derive(Clone, Debug, Default)]
pub(super) struct CallTrace {
    parent: Option<TraceContext>,
    state: Option<String>,
}

impl CallTrace {
    /// What cannot be read is as nothing, as the specification wants: no push fails for its trace.
    pub(super) fn of(metadata: &MetadataMap) -> Self {
        if spans::are_on() { Self::read(metadata) } else { Self::default() }
    }

    fn read(metadata: &MetadataMap) -> Self {
        let all =
            |name| metadata.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect::<Vec<_>>();
        let [parent] = all(TRACEPARENT)[..] else { return Self::default() };
        let Ok(parent) = parent.parse() else { return Self::default() };
        let state =
            Some(all(TRACESTATE).join(",")).filter(|state| (1..=TRACESTATE_LEN_MAX).contains(&state.len()));
        Self { parent: Some(parent), state }
    }

    /// Begins one push of the call. A push that has a `traceparent` among its own properties is part of that trace.
    pub(super) fn push(&self, request: &PushRequest) -> PushTrace {
        if !spans::are_on() {
            return PushTrace::default();
        }
        let mut properties = request.properties.iter().flat_map(|properties| &properties.user_properties);
        let own = properties.find(|property| property.name == TRACEPARENT);
        let parent = own.map_or(self.parent, |own| own.value.parse().ok());
        let span = parent.map_or_else(|| Span::root("push"), |parent| Span::below(parent, "push"));
        let span = span.map(|span| {
            let app = validate::app_name(&request.app).chars().take(NAME_CHARS_MAX).collect();
            Box::new(Span { is_call: true, attributes: vec![("carillon.app", Value::Text(app))], ..span })
        });
        let onward = span.as_ref().map(|span| span.context).or(parent).filter(|_| own.is_none());
        PushTrace { span, onward: onward.map(|context| Box::new((context, self.state.clone()))) }
    }
}

/// Of one push.
#[derive(Debug, Default)]
pub(super) struct PushTrace {
    span: Option<Box<Span>>,
    /// What terminals are told.
    onward: Option<Box<(TraceContext, Option<String>)>>,
}

impl PushTrace {
    /// After the digest of the request is made: a call that is repeated in another trace is the same call. Properties that
    /// have no room for it go without.
    pub(super) fn pass_on(&mut self, properties: &mut MessageProperties) {
        let Some((context, state)) = self.onward.take().map(|onward| *onward) else { return };
        for (name, value) in [(TRACEPARENT, Some(context.to_string())), (TRACESTATE, state)] {
            let fits =
                |value: &String| properties_len(properties) + name.len() + value.len() <= PROPERTIES_LEN_MAX;
            let Some(value) = value.filter(fits) else { return };
            properties.user_properties.push((name.to_owned(), value));
        }
    }

    /// The push is proposed now.
    pub(super) fn commit(&self) -> Option<Box<Span>> {
        Span::below(self.span.as_ref()?.context, "commit").map(Box::new)
    }

    pub(super) fn answered(self, answer: Result<&PushResponse, &Status>) {
        let Some(mut span) = self.span else { return };
        match answer {
            Ok(answer) => span.attributes.extend([
                ("carillon.push", Value::Number(answer.push)),
                ("carillon.audience", Value::Number(answer.audience)),
                ("carillon.repeated", Value::Flag(answer.repeated)),
            ]),
            // Its message may quote the request.
            Err(status) => span.error = Some(crate::reason::info(status).reason),
        }
        span.finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";

    fn read(headers: &[(&'static str, &str)]) -> CallTrace {
        let mut metadata = MetadataMap::new();
        for (name, value) in headers {
            metadata.append(*name, value.parse().expect("a value"));
        }
        CallTrace::read(&metadata)
    }

    #[test]
    fn a_state_is_joined_and_counts_only_beside_one_good_parent() {
        let both = read(&[(TRACEPARENT, PARENT), (TRACESTATE, "a=1"), (TRACESTATE, "b=2")]);
        assert_eq!((both.parent, both.state.as_deref()), (PARENT.parse().ok(), Some("a=1,b=2")));
        assert_eq!(read(&[(TRACEPARENT, PARENT), (TRACESTATE, &"a".repeat(513))]).state, None);
        assert_eq!(read(&[(TRACEPARENT, "nonsense"), (TRACESTATE, "a=1")]).state, None);
        assert_eq!(read(&[(TRACEPARENT, PARENT), (TRACEPARENT, PARENT)]).parent, None);
    }

    #[test]
    fn properties_stay_within_their_limit() {
        let added = |room: usize| {
            let content_type = Some("x".repeat(PROPERTIES_LEN_MAX - room));
            let mut properties = MessageProperties { content_type, ..Default::default() };
            let onward = Some(Box::new((PARENT.parse().expect("valid"), Some("a=1".to_owned()))));
            PushTrace { span: None, onward }.pass_on(&mut properties);
            properties.user_properties.len()
        };
        assert_eq!([added(65), added(66), added(79)], [0, 1, 2]);
    }
}
