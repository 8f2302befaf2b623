//! Reads, sets and describes an app's rules for sending, and checks categories against them.

use std::collections::BTreeSet;

use cluster_grpc::admin::{self, FallbackPer};
use cluster_proto::{
    AppId, Feature,
    limits::CATEGORIES_MAX,
    sending::{Cap, PERIOD_UNITS, RulesChange, SendingRules},
    user::UserChange,
};
use raft_store::CommandBody;
use tonic::Status;

use super::{
    Services, category,
    validate::{too_much, wrong},
};
use crate::{auth::Caller, reason::Reason};

const CAPS_MAX: usize = 64;
const CAPS_PER_CATEGORY_MAX: usize = 4;
const COUNT_MAX: u8 = 100;
const PERIOD_MAX_S: u32 = 31 * 86_400;
/// An error quotes at most this many bytes of a cap.
const QUOTED_LEN_MAX: usize = 80;

impl Services {
    pub(super) fn read_sending(&self, asked: Option<&admin::SendingRules>) -> Result<RulesChange, Status> {
        let change = asked.map(read).transpose()?.unwrap_or_default();
        if change != RulesChange::default() {
            self.require(Feature::SendingRules)?;
        }
        Ok(change)
    }

    /// Refuses a cap that could never apply, because its category would not be declared.
    pub(super) fn check_sending(&self, app: Option<AppId>, change: &RulesChange) -> Result<(), Status> {
        let rules =
            app.and_then(|app| self.tables.sending_rules(app)).unwrap_or_default().changed(change.clone());
        rules.caps.iter().try_for_each(|cap| check_declared(&rules, "sending.caps", &cap.category))
    }

    pub(super) async fn set_sending(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        change: RulesChange,
    ) -> Result<(), Status> {
        if change == RulesChange::default() {
            return Ok(());
        }
        let RulesChange { categories, requires_category, caps, is_fallback_per_user, totals_retention_ms } =
            &change;
        let what = [
            categories.as_ref().map(|all| format!("categories={}", joined(all))),
            requires_category.map(|is_on| format!("require_category={is_on}")),
            caps.as_ref().map(|all| format!("caps={}", joined(all))),
            is_fallback_per_user
                .map(|is_on| format!("fallback_per={}", if is_on { "user" } else { "terminal" })),
            totals_retention_ms.map(|ms| format!("totals_retention_ms={ms}")),
        ];
        let act = caller.act("app.update", name, what.into_iter().flatten().collect::<Vec<_>>().join(" "));
        self.commit_as(act, CommandBody::User(Box::new(UserChange::SetRules(app, change)))).await
    }
}

pub(super) fn describe(rules: &SendingRules) -> admin::SendingRules {
    admin::SendingRules {
        categories: Some(joined(&rules.categories)),
        require_category: Some(rules.requires_category),
        caps: Some(joined(&rules.caps)),
        fallback_per: if rules.is_fallback_per_user { FallbackPer::User } else { FallbackPer::Terminal }
            .into(),
        totals_retention_ms: Some(rules.totals_retention_ms),
    }
}

/// Like [`describe`], but a default is absent.
pub(super) fn without_defaults(rules: admin::SendingRules) -> admin::SendingRules {
    let default = describe(&SendingRules::default());
    admin::SendingRules {
        categories: rules.categories.filter(|all| !all.is_empty()),
        require_category: rules.require_category.filter(|is_on| *is_on),
        caps: rules.caps.filter(|all| !all.is_empty()),
        fallback_per: if rules.fallback_per == default.fallback_per { 0 } else { rules.fallback_per },
        totals_retention_ms: rules.totals_retention_ms.filter(|ms| Some(*ms) != default.totals_retention_ms),
    }
}

pub(super) fn joined<T: ToString>(all: impl IntoIterator<Item = T>) -> String {
    all.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Checks the category of an identity push.
pub(super) fn check_category(rules: &SendingRules, category: Option<&str>) -> Result<(), Status> {
    match category {
        Some(name) => check_declared(rules, "category", name),
        None if rules.requires_category => {
            let among = if rules.categories.is_empty() {
                String::new()
            } else {
                format!(" to one of {}", joined(&rules.categories))
            };
            Err(wrong(
                Reason::FieldMissing,
                "category",
                format!("the app requires one: set category (--category){among}"),
            ))
        }
        None => Ok(()),
    }
}

pub(super) fn check_declared(rules: &SendingRules, field: &str, category: &str) -> Result<(), Status> {
    if rules.categories.is_empty() || rules.categories.contains(category) {
        return Ok(());
    }
    let why = format!(
        "the app has not declared the category {category:?}: use one of {}, or add it with `carillon app update --categories`",
        joined(&rules.categories)
    );
    Err(wrong(Reason::FieldInvalid, field, why))
}

fn read(asked: &admin::SendingRules) -> Result<RulesChange, Status> {
    let is_fallback_per_user = match FallbackPer::try_from(asked.fallback_per) {
        Ok(FallbackPer::Unspecified) => None,
        Ok(setting) => Some(setting == FallbackPer::User),
        Err(_) => {
            let why = "must be FALLBACK_PER_TERMINAL or FALLBACK_PER_USER";
            return Err(wrong(Reason::FieldInvalid, "sending.fallback_per", why));
        }
    };
    Ok(RulesChange {
        categories: asked.categories.as_deref().map(read_categories).transpose()?,
        requires_category: asked.require_category,
        caps: asked.caps.as_deref().map(read_caps).transpose()?,
        is_fallback_per_user,
        totals_retention_ms: asked.totals_retention_ms,
    })
}

fn items<'a>(field: &str, text: &'a str, max: usize) -> Result<impl Iterator<Item = &'a str>, Status> {
    let all = text.split(',').map(str::trim).filter(|item| !item.is_empty());
    match all.clone().count() {
        len if len > max => Err(too_much(field, len, max, "items")),
        _ => Ok(all),
    }
}

fn read_categories(text: &str) -> Result<BTreeSet<String>, Status> {
    items("sending.categories", text, CATEGORIES_MAX)?
        .filter_map(|name| category::read(name).transpose())
        .collect()
}

fn read_caps(text: &str) -> Result<Vec<Cap>, Status> {
    const FIELD: &str = "sending.caps";
    let read = |item: &str| {
        read_cap(item).ok_or_else(|| {
            let why = format!(
                "{:?} is not a cap: write a category, 1 to {COUNT_MAX} pushes and a period from 1s to 31d, as in marketing=2/1d",
                &item[..item.floor_char_boundary(QUOTED_LEN_MAX)]
            );
            wrong(Reason::FieldInvalid, FIELD, why)
        })
    };
    let mut caps = items(FIELD, text, CAPS_MAX)?.map(read).collect::<Result<Vec<_>, _>>()?;
    caps.sort();
    for of_one in caps.chunk_by(|one, other| one.category == other.category) {
        if of_one.len() > CAPS_PER_CATEGORY_MAX {
            return Err(too_much(FIELD, of_one.len(), CAPS_PER_CATEGORY_MAX, "caps for one category"));
        }
        if let Some([one, other]) = of_one.array_windows().find(|[one, other]| one.period_s == other.period_s)
        {
            return Err(wrong(
                Reason::FieldsConflict,
                FIELD,
                format!("{one} and {other} have one period: keep one"),
            ));
        }
    }
    Ok(caps)
}

fn read_cap(text: &str) -> Option<Cap> {
    let (name, rate) = text.split_once('=')?;
    let (count, period) = rate.split_once('/')?;
    let period = match period {
        "hour" => "1h",
        "day" => "1d",
        "week" => "7d",
        other => other,
    };
    let in_unit =
        |(unit, unit_s): (&str, u32)| period.strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(unit_s);
    Some(Cap {
        category: category::read(name).ok()??,
        period_s: PERIOD_UNITS.into_iter().find_map(in_unit).filter(|it| (1..=PERIOD_MAX_S).contains(it))?,
        count: count.parse().ok().filter(|count| (1..=COUNT_MAX).contains(count))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caps_are_sorted_and_written_in_their_longest_unit() {
        let caps = read_caps("News=5/week, news=2/24h,ads=1/90m,").unwrap();
        assert_eq!(joined(&caps), "ads=1/90m,news=2/1d,news=5/7d");
        assert!(read_caps("").unwrap().is_empty());
    }

    #[test]
    fn a_cap_that_is_malformed_or_repeats_a_period_is_refused() {
        for text in [
            "news",
            "=1/1d",
            "news=0/1d",
            "news=101/1d",
            "news=1/32d",
            "news=1/0s",
            "news=1/1",
            "a=1/1d,a=2/24h",
        ] {
            assert!(read_caps(text).unwrap_err().message().starts_with("sending.caps: "), "{text}");
        }
    }
}
