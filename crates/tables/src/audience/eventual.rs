//! Widens an audience by the terminals that may match it later.

use cluster_proto::{Audience, campaign::Who};

/// Returns an audience that also selects the terminals that may match `audience` later, as the pushes that it
/// refers to progress. For example, `delivered:P` becomes `pending:P or delivered:P`. Saved audiences must
/// have been expanded.
pub(super) fn widened(audience: &Audience) -> Audience {
    bound(audience, true)
}

/// Returns an upper or a lower bound of what an audience will select. Assumes that terminals only leave `pending`, and
/// only join the other statuses.
fn bound(audience: &Audience, is_upper: bool) -> Audience {
    let each = |members: &[Audience]| members.iter().map(|member| bound(member, is_upper)).collect();
    let or = |earlier: &[Audience]| Audience::Or(earlier.iter().chain([audience]).cloned().collect());
    match audience {
        Audience::And(members) => Audience::And(each(members)),
        Audience::Or(members) => Audience::Or(each(members)),
        Audience::Not(member) => Audience::Not(Box::new(bound(member, !is_upper))),
        Audience::Users(member) => Audience::Users(Box::new(bound(member, is_upper))),
        Audience::Pending(_) | Audience::Campaign(_, Who::Pending) if !is_upper => {
            Audience::Aliases(Vec::new())
        }
        Audience::Delivered(push) | Audience::Woken(push) | Audience::Unwakeable(push) if is_upper => {
            or(&[Audience::Pending(*push)])
        }
        Audience::Reported(push, _) | Audience::HandedOver(push) if is_upper => {
            or(&[Audience::Pending(*push), Audience::Delivered(*push)])
        }
        Audience::Campaign(label, Who::Delivered | Who::Woken) if is_upper => {
            or(&[Audience::Campaign(label.clone(), Who::Pending)])
        }
        Audience::Campaign(label, Who::Reported(_)) if is_upper => {
            or(&[Who::Pending, Who::Delivered].map(|who| Audience::Campaign(label.clone(), who)))
        }
        _ => audience.clone(),
    }
}
