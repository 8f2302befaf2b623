//! Adds to a push what apply cannot find out about its audience, or not quickly: who is online, and which terminals a
//! costly expression selects.

use cluster_proto::{
    AppId, Audience, TerminalNo, TerminalSet,
    command::{AcceptOption, AcceptPush},
};
use raft_store::CommandBody;
use tonic::Status;

use super::check::Checked;
use crate::{services::Services, status};

/// What the pushes that are proposed together share.
#[derive(Default)]
pub(super) struct Audiences {
    online: Option<TerminalSet>,
    /// The part of `online` that matters to the last app that asked.
    online_in_app: Option<(AppId, TerminalSet)>,
    is_linearized: bool,
}

impl Audiences {
    pub(super) async fn fill_in(
        &mut self,
        services: &Services,
        checked: Result<Box<Checked>, Status>,
    ) -> Result<Box<Checked>, Status> {
        let mut checked = checked?;
        let Checked { accept, options, .. } = &*checked;
        let is_now_or_never = options.contains(&AcceptOption::NowOrNever);
        if (is_now_or_never || accept.audience.mentions_online()) && self.online.is_none() {
            self.online = services.online_for(&Audience::Online).await?;
        }
        if accept.audience.mentions_online() {
            checked.accept.online = self.online_in(services, accept.message.app);
        }
        if services.tables.is_costly(checked.accept.message.app, &checked.accept.audience) {
            // Boxed, so that the futures of other pushes stay small.
            checked = Box::pin(self.resolve(services, checked)).await?;
        }
        if is_now_or_never && checked.accept.online.is_none() {
            // The log gets only those who matter, and not a million others for a push to a few.
            let meant = meant(services, &checked);
            checked.accept.online =
                self.online.as_ref().map(|online| meant.map_or_else(|| online.clone(), |it| &it & online));
        }
        Ok(checked)
    }

    /// Leaves out the registered terminals of other apps, which would enlarge the log entry.
    fn online_in(&mut self, services: &Services, app: AppId) -> Option<TerminalSet> {
        let online = self.online.as_ref()?;
        self.online_in_app.take_if(|(of, _)| *of != app);
        let (_, in_app) = self.online_in_app.get_or_insert_with(|| {
            let own = services.tables.resolve(&Audience::All, app, "", None, services.group().now_ms());
            // A failed read also returns the empty set.
            let own = own.ok().filter(|own| !own.is_empty());
            (app, own.map_or_else(|| online.clone(), |own| own_or_unregistered(online, &own)))
        });
        Some(in_app.clone())
    }

    async fn resolve(&mut self, services: &Services, checked: Box<Checked>) -> Result<Box<Checked>, Status> {
        let AcceptPush { audience, message, idempotency, .. } = &checked.accept;
        // Earlier pushes of this call may have a campaign's label. They are applied once a further command is.
        if services.tables.mentions_campaign(message.app, audience)
            || services.tables.is_too_idle_to_resolve(services.group().now_ms())
        {
            services.propose(CommandBody::Nothing).await?;
        } else if !self.is_linearized {
            services.linearize().await?;
        }
        self.is_linearized = true;
        if idempotency.as_ref().is_some_and(|call| services.tables.knows_key(message.app, &call.key)) {
            return Ok(checked);
        }
        let now_ms = services.group().now_ms();
        let (resolved, mut checked) = services
            .read_long(move |tables| (tables.resolve_ahead(&checked.accept, now_ms), checked))
            .await?;
        match resolved {
            Ok(resolved) => checked.options.extend(resolved.map(|it| AcceptOption::Resolved(Box::new(it)))),
            Err(refusal) => {
                services.refuse_unless_repeated(&checked.accept, status::refusal(&refusal)).await?
            }
        }
        Ok(checked)
    }
}

fn own_or_unregistered(online: &TerminalSet, own: &TerminalSet) -> TerminalSet {
    let mut unregistered = online.clone().into_bitmap();
    unregistered.remove_range(..TerminalNo::UNREGISTERED_FIRST.0);
    (online & own) | &TerminalSet::from(unregistered)
}

/// Returns the terminals that a push's audience selects, unless apply will refuse it.
fn meant(services: &Services, Checked { accept, options, .. }: &Checked) -> Option<TerminalSet> {
    let AcceptPush { audience, message, .. } = accept;
    let resolved = options.iter().find_map(|option| match option {
        AcceptOption::Resolved(resolved) => Some(resolved.personal.clone() | &resolved.others),
        _ => None,
    });
    let resolve =
        || services.tables.resolve(audience, message.app, &message.topic, None, services.group().now_ms());
    resolved.or_else(|| resolve().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_registered_terminals_of_other_apps_are_left_out_of_the_online_ones() {
        let set = |nos: &[u32]| nos.iter().copied().map(TerminalNo).collect::<TerminalSet>();
        let temporary = TerminalNo::UNREGISTERED_FIRST.0;
        let kept = own_or_unregistered(&set(&[1, 2, temporary - 1, temporary]), &set(&[2, 3]));
        assert!(kept.iter().map(|no| no.0).eq([2, temporary]));
    }
}
