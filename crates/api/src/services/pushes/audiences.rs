//! Adds to a push what apply cannot find out about its audience, or not quickly: who is online, and which terminals a
//! costly expression selects.

use cluster_proto::{
    Audience, TerminalSet,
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
            checked.accept.online.clone_from(&self.online);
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

    async fn resolve(&mut self, services: &Services, checked: Box<Checked>) -> Result<Box<Checked>, Status> {
        let AcceptPush { audience, message, idempotency, .. } = &checked.accept;
        if audience.mentions(&|part| matches!(part, Audience::Campaign(..) | Audience::Saved(_))) {
            // Earlier pushes of this call may have the label. They are applied once this command is.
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
