//! Updates or deletes the terminals that an audience selects.
//!
//! The audience is resolved once into a set of terminal numbers. The set is then processed in commands of bounded size,
//! each of which skips the terminals that were deleted in the meantime.

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Audience, Feature, TerminalNo, TerminalSet,
    audit::Act,
    command::{AttributeChange, TerminalChange, ValueChange},
    profile::ProfileChange,
    rows::QueueId,
};
use fabric_core::audience::Text;
use raft_store::CommandBody;
use tables::{Applied, Tables};
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, audience_request, profile, spelling, validate},
    status,
};

const TAGS_DEVICES: &str = "this tags the user's present devices, which keep the tags for their next user: to tag the \
                            user, run `carillon user set` (SetUser)";
/// Terminals whose attributes one command changes.
const UPDATED_AT_ONCE: usize = 1_000;
/// Terminals that one command deletes or signs out. A deletion may stop earlier, and then says where.
const DELETED_AT_ONCE: usize = 64;
/// The most memory for the attributes that one command reads and writes, and the estimate for a tag beside its text.
const ATTRIBUTES_COST_MAX: usize = 16 * 1024 * 1024;
const TAG_COST: usize = 128;

/// What bounds one command.
#[derive(Clone, Copy)]
struct StepSize {
    terminals: usize,
    /// The cost of the tags that each terminal gets.
    added: usize,
    /// Whether the command takes pushes, and so needs the list of those in flight.
    takes_pushes: bool,
}

impl Services {
    pub(super) async fn update_terminals(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        mut request: admin::UpdateTerminalsRequest,
    ) -> Result<admin::UpdateTerminalsResponse, Status> {
        let (change, values) = validate::attribute_change(&mut request)?;
        let admin::UpdateTerminalsRequest { language, time_zone, quiet_hours, .. } = &request;
        let profile = profile::change("", language.as_deref(), time_zone.as_deref(), quiet_hours.as_deref())?;
        let audience = audience_request::of_terminals(request.audience)?;
        let act = caller.routine(
            "terminal.update",
            name,
            format_args!("{} of {}", attributes(&change, &values, &profile), Text(&audience)),
        );
        let mut warnings = spelling::of_update(&self.tables, app, &audience, &change, &values);
        let is_by_alias = audience.included().iter().any(|leaf| matches!(leaf, Audience::Aliases(_)));
        if is_by_alias && !(change.set.is_empty() && values.add.is_empty()) {
            warnings.push(TAGS_DEVICES.to_owned());
        }
        let meant = self.resolve_audience(app, audience, String::new()).await?;
        let body = |terminals| {
            let change = AttributeChange::clone(&change);
            if !profile.is_empty() {
                let (attributes, profile) = (Box::new((change, values.clone())), profile.clone());
                return CommandBody::Terminal(TerminalChange::UpdateProfiles {
                    app,
                    terminals,
                    attributes,
                    profile,
                });
            }
            match values == ValueChange::default() {
                true => CommandBody::UpdateTerminals { app, terminals, change },
                false => CommandBody::Terminal(TerminalChange::UpdateTagValues {
                    app,
                    terminals,
                    change,
                    values: values.clone(),
                }),
            }
        };
        // A sign-out costs about as much as a deletion.
        let signs_out = change.alias.is_some() && self.tables.alias_change_logs_out(app);
        let terminals = if signs_out { DELETED_AT_ONCE } else { UPDATED_AT_ONCE };
        let size =
            StepSize { terminals, added: cost(&change.set) + cost(&values.add), takes_pushes: signs_out };
        let (changed, left) =
            self.in_steps(act, &meant, size, QueueId::SignOuts(app), "changed", body).await?;
        Ok(admin::UpdateTerminalsResponse { changed, left, warnings })
    }

    pub(super) async fn delete_terminals(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        request: admin::DeleteTerminalsRequest,
    ) -> Result<admin::DeleteTerminalsResponse, Status> {
        let audience = match (request.ids.is_empty(), request.audience) {
            (false, None) => Audience::Terminals(validate::ids("ids", request.ids)?),
            (true, audience @ Some(_)) => audience_request::of_terminals(audience)?,
            (true, None) => {
                let why = "ids and audience are both missing: name one of them";
                return Err(validate::invalid(Reason::FieldMissing, "ids", why));
            }
            (false, Some(_)) => {
                let why = "ids and audience are both given: leave one out";
                return Err(validate::invalid(Reason::FieldsConflict, "ids", why));
            }
        };
        let act = caller.routine("terminal.delete", name, Text(&audience));
        let meant = self.resolve_audience(app, audience, String::new()).await?;
        let body = |terminals| CommandBody::DeleteTerminals { app, terminals };
        let takes_pushes = self.tables.has(Feature::DeferredWork);
        let size = StepSize { terminals: DELETED_AT_ONCE, added: 0, takes_pushes };
        let (deleted, _) = self.in_steps(act, &meant, size, QueueId::Endings(app), "deleted", body).await?;
        Ok(admin::DeleteTerminalsResponse { deleted })
    }

    /// One command after the other; how many terminals were changed, and how many left. Making the call again does the
    /// rest. The first command has the record.
    async fn in_steps(
        &self,
        act: Act,
        meant: &TerminalSet,
        size: StepSize,
        queue: QueueId,
        done: &str,
        body: impl Fn(TerminalSet) -> CommandBody,
    ) -> Result<(u64, u64), Status> {
        let (mut all_changed, mut all_full) = (0, 0);
        let mut act = self.kept(Act { what: format!("{} ({} in all)", act.what, meant.len()), ..act });
        let mut from = TerminalNo(0);
        loop {
            let next: TerminalSet =
                meant.bitmap().range(from.0..).take(size.terminals).map(TerminalNo).collect();
            let step = self.read_long(move |tables| first_that_fit(tables, &next, size.added)).await?;
            let Some(last) = step.bitmap().max() else { return Ok((all_changed, all_full)) };
            let leaving = if size.takes_pushes { step.clone() } else { TerminalSet::new() };
            let failed = match self.change_users(queue, leaving, body(step).audited(act.take())).await {
                Ok(Applied::Changed { changed, full, next }) => {
                    all_changed += changed;
                    all_full += full;
                    // The number after the last registered one is never registered.
                    from = next.unwrap_or(TerminalNo(last + 1));
                    continue;
                }
                Ok(other) => status::unexpected(&other),
                Err(failed) => failed,
            };
            return Err(match all_changed {
                0 => failed,
                n => status::after(
                    &format!(
                        "{n} terminals are {done}; call again for the rest, and leave out the ids of deleted terminals"
                    ),
                    &failed,
                ),
            });
        }
    }
}

/// At least one terminal, if there is one.
fn first_that_fit(tables: &Tables, terminals: &TerminalSet, added: usize) -> TerminalSet {
    let mut total = 0;
    let has_room = |no: &TerminalNo| {
        let before = total;
        total += added + tables.terminal_by_no(*no).map_or(0, |terminal| cost(&terminal.tags));
        before < ATTRIBUTES_COST_MAX
    };
    terminals.iter().take_while(has_room).collect()
}

fn cost(tags: &[(String, String)]) -> usize {
    tags.iter().map(|(key, value)| TAG_COST + key.len() + value.len()).sum()
}

/// Names the attributes that change, without their values, which may be personal data.
fn attributes(change: &AttributeChange, values: &ValueChange, profile: &ProfileChange) -> String {
    let tags = change.set.iter().chain(&values.add).chain(&values.remove);
    let keys = tags.map(|(key, _)| key).chain(&change.remove).map(|key| format!("tag {key}"));
    let others = [
        change.alias.is_some().then_some("alias"),
        profile.language.is_some().then_some("language"),
        profile.time_zone.is_some().then_some("time zone"),
        profile.quiet_hours.is_some().then_some("quiet hours"),
    ];
    keys.chain(others.into_iter().flatten().map(str::to_owned)).collect::<Vec<_>>().join(", ")
}
