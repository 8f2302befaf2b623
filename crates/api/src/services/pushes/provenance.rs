//! Records who sends a push and to whom, and reports that in the push's status.

use cluster_grpc::admin;
use cluster_proto::{
    Audience, PushId,
    audit::Act,
    command::{AcceptOption, AcceptPush, OnLow, Pace, ReleasePlan},
    provenance::{AudienceText, Provenance, WRITTEN_LEN_MAX, WrittenAudience},
    wake::{Form, Overrides, WakeOptions},
};
use fabric_core::audience::Text;
use jiff::Timestamp;
use tables::{PushRecord, Tables};

use super::{fallback_options, local_time, wake_options};
use crate::{auth::Caller, services::audit::bounded};

/// Leaves room in an audit record for the push id, which apply adds.
const AUDITED_LEN_MAX: usize = 480;
/// Names of this many bytes, with separators, fit into [`WRITTEN_LEN_MAX`] however they are quoted.
const SHORT_LIST_LEN_MAX: usize = WRITTEN_LEN_MAX / 8;

/// Returns the text to store for an audience, or `None` if the parsed audience is stored instead. That costs no
/// allocation, so it is done for the audiences of bundled pushes, whose texts can differ only in punctuation.
pub(super) fn written(audience: &Audience, expression: Option<&str>) -> Option<AudienceText> {
    if is_one_name(audience) || matches!(audience, Audience::Topic | Audience::All) {
        return None;
    }
    let text = match expression {
        Some(text) => bounded(text, WRITTEN_LEN_MAX),
        // The command has the list already, and the status formats it in the same way.
        None if is_short_list(audience) => return None,
        None => bounded(Text(audience), WRITTEN_LEN_MAX),
    };
    Some(AudienceText { is_cut: text.is_err(), text: text.unwrap_or_else(|beginning| beginning) })
}

/// Returns the audit record of a push with a schedule or a label. Pushes to one terminal or user get none, because a
/// campaign of personal messages would displace all other records.
pub(super) fn audit(
    tables: &Tables,
    caller: &Caller,
    push: &AcceptPush,
    options: &[AcceptOption],
) -> Option<Act> {
    let is_scheduled = push.options.release.as_ref().is_some_and(ReleasePlan::is_schedule)
        || options.iter().any(|option| matches!(option, AcceptOption::AtLocal(_)));
    let labels = AcceptOption::labels(options);
    if is_one_name(&push.audience) || (!is_scheduled && labels.is_none()) {
        return None;
    }
    let labels: Vec<_> =
        labels.iter().flat_map(|labels| &labels.0).map(|label| format!("; label {label}")).collect();
    let what = bounded(format_args!("to {}{}", Text(&push.audience), labels.concat()), AUDITED_LEN_MAX);
    let action = if is_scheduled { "push.schedule" } else { "push.send" };
    let app = tables.app_name(push.message.app)?;
    Some(caller.routine(action, &app, what.unwrap_or_else(|beginning| beginning + "…")))
}

fn is_one_name(audience: &Audience) -> bool {
    match audience {
        Audience::Terminals(ids) | Audience::Known(ids) => ids.len() == 1,
        Audience::Aliases(names) => names.len() == 1,
        _ => false,
    }
}

fn is_short_list(audience: &Audience) -> bool {
    let len: usize = match audience {
        Audience::Terminals(ids) | Audience::Known(ids) => ids.iter().map(|id| id.as_str().len() + 1).sum(),
        Audience::Aliases(names) => names.iter().map(|name| name.len() + 1).sum(),
        _ => return false,
    };
    len <= SHORT_LIST_LEN_MAX
}

/// Fills in how a push was sent. `push` must not be the id of a wave.
pub(super) fn describe(
    tables: &Tables,
    push: PushId,
    record: &PushRecord,
    status: &mut admin::StatusResponse,
) {
    status.set_priority(if record.options.urgent {
        admin::Priority::Urgent
    } else {
        admin::Priority::Normal
    });
    status.collapse_key = record.options.collapse_key.clone().unwrap_or_default();
    status.plan = record.options.release.as_ref().filter(|plan| plan.is_schedule()).map(plan_to_proto);
    if let Some(plan) = &mut status.plan {
        local_time::describe(tables, push, plan);
    }
    // Once its audience is evaluated, a push to nobody is settled.
    status.audience_unknown = status.audience == 0 && record.settled_at_ms.is_none();
    let source = tables.push_source(push).unwrap_or_default();
    status.from_terminal = source.is_from_terminal;
    let Some(Provenance { sender, request }) = source.provenance else { return };
    status.sender = sender.into_owned();
    (status.to, status.to_cut) = match request.audience {
        WrittenAudience::Whole(audience) => (Text(&audience).to_string(), false),
        WrittenAudience::Text(written) => (written.text.clone(), written.is_cut),
    };
    status.options = Some(admin::SendOptions {
        qos: record.message.qos as u32,
        ttl_ms: request.ttl_ms,
        now_or_never: request.is_now_or_never,
        ignore_opt_out: request.ignores_opt_out,
        wait_for_device: request.waits_for_device,
        late_audience: source.has_late_audience && status.plan.is_some(),
        wake: tables
            .wake_status(push)
            .options
            .map(|options| wake_to_proto(options, &tables.wake_overrides(push))),
        fallback: tables.fallback(push).map(|row| fallback_options::to_proto(row.options)),
    });
}

fn plan_to_proto(plan: &ReleasePlan) -> admin::Release {
    use admin::release::Pace as Proto;
    let pace = match &plan.pace {
        Pace::AtOnce => None,
        Pace::PerSecond(count) => Some(Proto::PerSecond(*count)),
        Pace::Over(ms) => Some(Proto::OverMs(*ms)),
        Pace::Stages { stages, on_low } | Pace::StagesOfReached { stages, on_low } => {
            let stages = stages.iter().map(|stage| admin::Stage {
                upto: stage.upto.into(),
                wait_ms: stage.wait_ms,
                delivered_min: stage.delivered_min.into(),
            });
            let on_low = match on_low {
                OnLow::Hold => admin::OnLow::Hold,
                OnLow::Halt => admin::OnLow::Halt,
            };
            let count_offline = matches!(plan.pace, Pace::Stages { .. });
            Some(Proto::Stages(admin::Stages {
                stages: stages.collect(),
                on_low: on_low.into(),
                count_offline,
            }))
        }
    };
    let at_ms = i64::try_from(plan.not_before_ms).ok().filter(|ms| *ms > 0);
    let at = at_ms.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    admin::Release { at: at.map(|at| at.to_string()).unwrap_or_default(), pace, ..Default::default() }
}

fn wake_to_proto(
    WakeOptions { form, grace_ms, placeholder }: WakeOptions,
    overrides: &Overrides,
) -> admin::WakeOptions {
    let form = match form {
        Form::Sealed => admin::WakeForm::Sealed,
        Form::Signal => admin::WakeForm::Signal,
        Form::Plain => admin::WakeForm::Plain,
        Form::Declarative => admin::WakeForm::Declarative,
    };
    admin::WakeOptions {
        form: form.into(),
        grace_ms: Some(grace_ms),
        placeholder,
        overrides: wake_options::overrides_to_proto(overrides),
    }
}

#[cfg(test)]
mod tests {
    use fabric_core::audience::parse;

    use super::*;

    #[test]
    fn an_expression_keeps_its_text_unless_it_is_a_single_name() {
        let stored = |text: &str| written(&parse(text).expect("valid"), Some(text));
        let text = "(tag:a=1,2)  and language:PT_br";
        assert_eq!(stored(text), Some(AudienceText { text: text.to_owned(), is_cut: false }));
        assert_eq!(stored("alias:ada"), None);
    }

    #[test]
    fn a_short_list_is_not_logged_twice_and_a_long_one_is_cut() {
        let users = |count: u32| Audience::Aliases((0..count).map(|n| format!("user-{n}")).collect());
        assert_eq!(written(&users(20), None), None);
        assert!(written(&users(1_000), None).is_some_and(|text| text.is_cut));
    }
}
