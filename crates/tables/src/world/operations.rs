//! Generates the commands that `entry_of_every_kind` adds to a random entry, such as those for signing keys, webhooks,
//! application receipts, and an app that is created and deleted.

use cluster_proto::{
    AppId, AppReceipt, Audience, Level, Message, PushId, PushKind, Qos, TerminalNo,
    access::{AccessChange, Revocation, TokenRow},
    audit::{Act, Actor, Shelf},
    bundle::OpenBundle,
    command::{
        AcceptBundle, AcceptOption, BundlePart, BundledPush, Command, CommandBody, Holder, NewTerminal,
        OnLow, OpenSession, Pace, QuotaChange, Quotas, ReleasePlan, Stage, Webhook,
    },
    credential::SigningKey,
    link::{AppReceipts, Lane, Predecessor, PushName, RefuseReason, Subscription, SubscriptionOptions},
    monitoring::MonitoringChange,
    receipts::Feed,
    restoration::RestorationChange,
    settings::{ClusterSettings, SettingsChange, UnknownIds},
};
use rand::{RngExt as _, seq::IndexedRandom as _};

use super::{Entry, Generator, TOPICS, id, message, store::accept};
use crate::{ReleasePhase, receipts::StreamCursor};

/// Roughly the number of terminal ids in the app that is repeatedly created and deleted. The default app has the same
/// ids.
const OTHERS: u32 = 20;
const DAY_MS: i64 = 24 * 3_600_000;

impl Generator {
    fn in_turns(&self, now_ms: u64) -> CommandBody {
        let step = match self.index / 2 % 4 {
            0 => CommandBody::ExpireSessions { limit: 3 },
            1 => CommandBody::PublishWills { limit: 3 },
            2 => CommandBody::ExpireRetained { limit: 3 },
            _ => super::fallback::hand_over(now_ms),
        };
        CommandBody::InTurns(self.tables.apps().into_iter().map(|(app, _)| app).collect(), Box::new(step))
    }

    /// Like [`Self::entry`], with commands of every kind.
    pub fn entry_of_every_kind(&mut self) -> Entry {
        let (position, mut batch) = self.entry();
        if let Some(batch) = &mut batch {
            for _ in 0..self.rng.random_range(0..4) {
                let command = self.operation();
                batch.commands.push(command);
            }
            if self.tables.level() >= Level::V0_2 && self.index.is_multiple_of(8) {
                let turn = self.index / 8;
                batch.commands.extend(
                    [
                        self.order(turn),
                        access(turn, batch.at_ms / 1_000),
                        super::logins::change(turn),
                        super::reach::change(turn, batch.at_ms),
                    ]
                    .map(Command::own),
                );
                let edge = 1 + turn / 3 % 2;
                let incarnation = self.incarnations.get(&edge).copied().unwrap_or_default();
                let origin = Some(self.number(edge, incarnation, Lane::Publish));
                batch.commands.push(Command { origin, body: super::events::change(turn, batch.at_ms) });
            }
            if self.tables.level() >= Level::V0_3 {
                for command in &mut batch.commands {
                    super::mqtt::name_predecessor(&mut command.body);
                }
                batch.commands.push(Command::own(super::sign_in::change(self.index)));
                batch.commands.push(Command::own(super::wakes::change(&self.tables, self.index)));
                batch.commands.push(Command::own(super::localized::change(self.index, batch.at_ms)));
                batch.commands.push(Command::own(super::fallback::change(self.index, batch.at_ms)));
            }
            if self.tables.level() >= Level::V0_4 && self.index.is_multiple_of(2) {
                let when_full =
                    CommandBody::SetWhenFull { app: AppId::DEFAULT, waits: self.index.is_multiple_of(6) };
                batch.commands.extend([CommandBody::ContinueDeferred, when_full].map(Command::own));
                batch.commands.extend(self.resolved(batch.at_ms).into_iter().map(Command::own));
                batch.commands.push(Command::own(self.in_turns(batch.at_ms)));
                batch.commands.extend(
                    [edit(self.index / 2), super::wakes::native(&self.tables, self.index / 2)]
                        .map(Command::own),
                );
                batch.commands.push(Command::own(self.ended_connections()));
                if self.index.is_multiple_of(4) {
                    batch.commands.extend(self.bundled_exchanges());
                }
                if self.index.is_multiple_of(10) {
                    let changes = super::settings::changes(&self.tables, self.index / 10);
                    batch.commands.extend(changes.into_iter().map(Command::own));
                }
                if self.index.is_multiple_of(22) {
                    batch.commands.push(Command::own(super::logins::together(self.index / 22)));
                }
                if self.index.is_multiple_of(7) {
                    let incarnation = self.incarnations.get(&1).copied().unwrap_or_default();
                    let behind = Predecessor { distance: 1, index: 0 };
                    let body = CommandBody::Behind(behind, Box::new(CommandBody::Nothing));
                    let origin = Some(self.number(1, incarnation, Lane::Publish));
                    batch.commands.push(Command { origin, body });
                }
            }
            if self.tables.level() >= Level::V0_3 && self.index.is_multiple_of(16) {
                let app = self.tables.app_by_name("other").unwrap_or(AppId::DEFAULT);
                let setting =
                    if self.index.is_multiple_of(32) { UnknownIds::Skip } else { UnknownIds::Refuse };
                let change = match self.index.is_multiple_of(48) {
                    true => RestorationChange::HoldOverdue,
                    false => RestorationChange::Resume { replaces: false },
                };
                let bodies = [CommandBody::SetUnknownIds(app, setting), CommandBody::Restoration(change)];
                batch.commands.extend(bodies.map(Command::own));
                let drops = self.index.is_multiple_of(32);
                batch.commands.push(Command::own(CommandBody::SetDeniedPublish { app, drops }));
                batch.commands.push(Command::own(super::logins::user_rules(self.index / 16)));
                batch.commands.push(Command::own(super::logins::owners(self.index / 16)));
                batch.commands.push(Command::own(super::reach::bridge_of_level_8(self.index / 16)));
                batch
                    .commands
                    .push(Command::own(super::reach::change(self.index / 16, batch.at_ms).into_current()));
                batch.commands.push(Command::own(super::reach::connections(self.index / 16)));
                batch.commands.extend(super::profiles::changes(self.index / 16).map(Command::own));
                let index_users = cluster_proto::command::AudienceChange::IndexUsers { limit: 3 };
                batch.commands.push(Command::own(CommandBody::Audience(index_users)));
                let (message, ttl_ms) = (self.retained(), self.retained_ttl_ms());
                batch.commands.push(Command::own(CommandBody::Relay {
                    publisher: cluster_proto::TerminalId::new("publisher").expect("an id"),
                    message,
                    ttl_ms,
                    is_over_rate: drops,
                }));
                let ttl = CommandBody::SetPublishTtl(if drops { 0 } else { 5_000 });
                batch
                    .commands
                    .extend([ttl, CommandBody::SetStrictApps(drops), CommandBody::Mark].map(Command::own));
                batch.commands.extend(super::joins::changes(self.index / 16).map(Command::own));
                batch.commands.push(self.bundle());
                batch.commands.extend(self.call_bundle().map(Command::own));
                batch.commands.push(Command::own(self.monitoring(self.index / 16)));
            }
        }
        (position, batch)
    }

    /// In every 20th entry, returns commands that release the waiting pushes and accept a new one. Late audiences are
    /// resolved in advance, as the leader does it. Uses no randomness.
    fn resolved(&self, at_ms: u64) -> Vec<CommandBody> {
        let mut push =
            accept(message(PushKind::Identity, "a", None), Audience::Users(Box::new(Audience::All)));
        push.options.release = Some(ReleasePlan { not_before_ms: 0, pace: Pace::PerSecond(60) });
        let resolved = self.tables.resolve_ahead(&push, at_ms).ok().flatten();
        let Some(resolved) = resolved.filter(|_| self.index.is_multiple_of(20)) else { return Vec::new() };
        let options = vec![AcceptOption::LateAudience, AcceptOption::Resolved(Box::new(resolved))];
        let due = self.tables.releases_due(None, u64::MAX, 64).into_iter().map(|(push, _)| push);
        let releases = due.map(|push| {
            self.tables.with_late_audience(push, at_ms, CommandBody::ReleaseReached(vec![(push, 1)]))
        });
        releases.chain([CommandBody::accept_push(push, options)]).collect()
    }

    /// Returns an edge's bundle with an event, a message that apply refuses, and one that the leader has refused.
    fn bundle(&mut self) -> Command {
        let mut open = OpenBundle::default();
        for (nth, topic) in TOPICS.iter().enumerate() {
            let event_of = (nth == 1).then(|| id(0));
            let push = BundledPush {
                audience: Audience::Topic,
                ttl_ms: 2_500,
                urgent: false,
                idempotency: None,
                event_of,
            };
            let app = if nth == 2 { AppId(999) } else { AppId::DEFAULT };
            open.push(push, &Message { app, ..message(PushKind::Topic, topic, None) });
        }
        let incarnation = self.incarnations.get(&1).copied().unwrap_or_default();
        let origin = Some(self.number(1, incarnation, Lane::Publish));
        let bundle = AcceptBundle { pushes: open.close(), refused: 1, category: None, sender: None };
        let body = match self.tables.level() >= Level::V0_4 && self.index.is_multiple_of(32) {
            true => CommandBody::AcceptPart(BundlePart::WHOLE, bundle),
            false => CommandBody::AcceptBundle(bundle),
        };
        Command { origin, body }
    }

    /// Returns, from level 9, a back-end's bundle whose pushes to a user have different options.
    fn call_bundle(&self) -> Option<CommandBody> {
        let level = Some(self.tables.level()).filter(|level| *level >= Level::V0_4)?;
        let push = super::sign_in::to_user("u1");
        let mut bundle = cluster_proto::command::CallBundle::with_room(level, 2, &push);
        bundle.add(push.clone(), vec![AcceptOption::Category("orders".to_owned())]);
        bundle.add(push, Vec::new());
        Some(bundle.close("shop".to_owned()))
    }

    fn operation(&mut self) -> Command {
        self.from = None;
        let body = match self.rng.random_range(0..17) {
            0 => self.install_key(),
            1..4 => self.app_receipts(),
            4 => self.webhook(AppId::DEFAULT),
            5 => self.nothing(),
            6 | 7 => self.hold_or_resume(),
            8 => {
                let (terminals, stored_bytes) = (Some(0), Some(0));
                let change = QuotaChange { terminals, stored_bytes, ..QuotaChange::default() };
                CommandBody::SetQuotas { app: AppId::DEFAULT, change }
            }
            9 => self.agreement(),
            10 if self.tables.level() >= Level::V0_2 => self.of_level_7(),
            _ => self.other_app(),
        };
        self.numbered(body)
    }

    /// Returns one of the commands by which the leader records connections, their losses, and refusals.
    fn ended_connections(&self) -> CommandBody {
        let (push, terminals) =
            (self.tables.applied().last_push, super::store::set([1 + self.index as u32 % 7]));
        if self.index.is_multiple_of(3) {
            let (disconnected, may_be_replaced) = (super::store::set([3]), self.index.is_multiple_of(5));
            return CommandBody::RecordConnected { connected: terminals, disconnected, may_be_replaced };
        }
        if self.index.is_multiple_of(16) {
            return CommandBody::ConnectionsLost { terminals, upto: push };
        }
        if self.index % 8 == 2 {
            return CommandBody::Refuse(RefuseReason::Quota);
        }
        let receipt =
            cluster_proto::link::Receipt { push, outcome: cluster_proto::Outcome::Unacknowledged, terminals };
        CommandBody::RecordReceipts { items: vec![receipt], steps: Vec::new() }
    }

    /// Returns a command about drains or rebalances. Successive turns cycle through the kinds.
    fn order(&self, turn: u64) -> CommandBody {
        let [node, other] = [turn / 6, turn / 12].map(|n| cluster_proto::NodeId(n % 3 + 1));
        let (rate, terminals) = (turn as u32, 5);
        match turn % 6 {
            0 => CommandBody::Drain { node, rate, terminals, relies_on: vec![other] },
            1 | 3 => CommandBody::Rebalance { rate, terminals },
            2 => CommandBody::AbortRebalance,
            4 => CommandBody::Rebalanced {
                since_ms: self.tables.orders().rebalance.map_or(0, |it| it.since_ms),
            },
            _ => CommandBody::Undrain { node: other },
        }
    }

    fn monitoring(&self, turn: u64) -> CommandBody {
        let edge = cluster_proto::NodeId(1 + turn % 2);
        CommandBody::Monitoring(match (turn % 3, self.tables.last_incarnation(edge)) {
            (0, Some(incarnation)) => {
                MonitoringChange::EdgeLost { edge, incarnation, address: "edge:7400".to_owned() }
            }
            (1, _) => MonitoringChange::EdgeRemoved(edge),
            _ => MonitoringChange::BackupCompleted,
        })
    }

    fn of_level_7(&mut self) -> CommandBody {
        let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
        match self.rng.random_range(0..6) {
            0 => CommandBody::SetSubscriptionQuota { app: AppId::DEFAULT, most: self.rng.random_range(0..3) },
            1 => {
                push.online = Some((0..200).step_by(self.rng.random_range(1..9)).map(TerminalNo).collect());
                CommandBody::AcceptPushNow(push)
            }
            2 => {
                let stages =
                    [5_000, 10_000].map(|upto| Stage { upto, wait_ms: 1, delivered_min: 100 }).into();
                let pace = Pace::StagesOfReached { stages, on_low: OnLow::Hold };
                push.options.release = Some(ReleasePlan { not_before_ms: 0, pace });
                CommandBody::AcceptPush(push)
            }
            _ => {
                let due = self.tables.releases_due(None, u64::MAX, 4).into_iter();
                CommandBody::ReleaseReached(
                    due.map(|(push, _)| (push, self.rng.random_range(0..3))).collect(),
                )
            }
        }
    }

    /// Returns a command that raises the level. From level 7, it may change the time or the settings instead.
    fn agreement(&mut self) -> CommandBody {
        let (owed, retained) = (self.rng.random_range(10..30), self.rng.random_range(2..6));
        // No leader proposes `SetTime` below level 7.
        if self.tables.level() >= Level::V0_2 && self.rng.random_bool(0.3) {
            let ahead_ms = self.rng.random_range(-DAY_MS..DAY_MS);
            return CommandBody::SetTime { ahead_ms, limit: self.rng.random_range(1..4) };
        }
        if self.tables.level() >= Level::V0_2 && self.rng.random_bool(0.5) {
            let (owed_per_terminal_max, retained_max) = (Some(owed), Some(retained));
            let change = SettingsChange { owed_per_terminal_max, retained_max, ..SettingsChange::default() };
            return CommandBody::ChangeSettings(change);
        }
        let settings = ClusterSettings {
            owed_per_terminal_max: owed,
            retained_max: retained,
            ..ClusterSettings::default()
        };
        CommandBody::Raise { level: Level::NEWEST, settings }
    }

    /// Returns a command that holds or resumes a push, preferably one whose release is unfinished.
    fn hold_or_resume(&mut self) -> CommandBody {
        let pushes: Vec<_> = (0..30).map(|_| self.push()).collect();
        let phase = |push: &PushId| self.tables.push(*push)?.release.map(|release| release.phase);
        let is_open = |push: &&PushId| phase(push).is_some_and(|phase| phase != ReleasePhase::Done);
        let push = pushes.iter().find(is_open).copied().unwrap_or(pushes[0]);
        match phase(&push) {
            Some(ReleasePhase::Waiting) => CommandBody::HoldPush { app: AppId::DEFAULT, push },
            _ => CommandBody::ResumePush { app: AppId::DEFAULT, push },
        }
    }

    /// Returns the placeholder for an edge's command that was refused before it was proposed.
    fn nothing(&mut self) -> CommandBody {
        let holder = self.holder();
        self.from(&holder, Lane::Publish);
        CommandBody::Nothing
    }

    /// Returns a command that installs one of a few signing keys, so that the key is often installed already.
    fn install_key(&mut self) -> CommandBody {
        let n = self.rng.random_range(0..8);
        CommandBody::InstallKey(SigningKey {
            kid: format!("key-{n}"),
            pkcs8: vec![n; 48].into(),
            ed25519: [n; 32],
        })
    }

    fn app_receipts(&mut self) -> CommandBody {
        let holder = self.holder();
        self.from(&holder, Lane::Publish);
        let name = |this: &mut Self| match this.rng.random_bool(0.7) {
            true => PushName::Id(this.push()),
            false => PushName::Key(format!("k{}", this.rng.random_range(0..6))),
        };
        let pushes = (0..self.rng.random_range(1..6)).map(|_| name(self)).collect();
        let what = *AppReceipt::ALL.choose(&mut self.rng).unwrap();
        let no = self.no_of(&holder.terminal);
        CommandBody::RecordAppReceipts(AppReceipts { app: AppId::DEFAULT, no, what, pushes })
    }

    /// Returns a command that sets, advances or removes a webhook. Sometimes it names an outdated generation.
    fn webhook(&mut self, app: AppId) -> CommandBody {
        let place = StreamCursor::deltas(app, self.rng.random_range(0..=self.index), 0);
        let known = self.tables.webhook(app, Feed::Receipts).filter(|_| self.rng.random_ratio(3, 4));
        match (known, self.rng.random_range(0..8)) {
            (_, 0) => CommandBody::RemoveWebhook { app },
            (Some(known), 1..6) => {
                let generation = known.generation - u64::from(self.rng.random_ratio(1, 8));
                let (place, is_gone) =
                    (place.skipping(self.rng.random_range(0..3)), self.rng.random_bool(0.2));
                if self.tables.level() >= Level::V0_3 && self.index.is_multiple_of(3) {
                    let item = format!("item {}", self.index);
                    return CommandBody::SkipWebhookItem { app, generation, place, item };
                }
                if self.tables.level() >= Level::V0_4 && self.index.is_multiple_of(2) {
                    return CommandBody::DelayWebhook { app, generation, place, delay_ms: 1_000 };
                }
                CommandBody::AdvanceWebhook { app, generation, place, is_gone }
            }
            _ => {
                let webhook = Webhook {
                    url: "https://back-end/receipts".to_owned(),
                    // An empty secret keeps the previous webhook's secret.
                    secret: vec![7; *[0, 24].choose(&mut self.rng).unwrap()].into(),
                    expand: self.rng.random_bool(0.5),
                    kinds: if self.rng.random_bool(0.5) { Vec::new() } else { vec![1, 2, 0xf1] },
                };
                let from = self.rng.random_bool(0.5).then_some(place);
                CommandBody::SetWebhook { app, webhook, from }
            }
        }
    }

    fn other_app(&mut self) -> CommandBody {
        if let Some(app) = self.tables.apps_being_removed().first() {
            return CommandBody::RemoveApp { app: *app, limit: self.rng.random_range(0..24) };
        }
        let Some(app) = self.tables.app_by_name("other") else {
            let quotas = Quotas { terminals: u64::from(OTHERS) - 2, ..Quotas::default() };
            return CommandBody::CreateApp { name: "other".to_owned(), quotas };
        };
        match self.rng.random_range(0..32) {
            0 => CommandBody::DeleteApp { app },
            1 => CommandBody::DeleteApp { app: AppId::DEFAULT },
            2 | 3 => self.webhook(app),
            4 | 5 => {
                let terminal = self.rng.random_bool(0.5).then(|| id(self.rng.random_range(0..OTHERS)));
                CommandBody::Revoke { app, terminal, issued_until: self.at_ms / 1_000 }
            }
            6..14 => {
                let first = self.rng.random_range(0..OTHERS);
                let new = |n| NewTerminal { id: id(n), tags: None, alias: Some("u1".to_owned()) };
                CommandBody::RegisterTerminals { app, terminals: (first..first + 4).map(new).collect() }
            }
            14..20 => self.other_session(app),
            20 | 21 => {
                let message = Message { app, ..self.retained() };
                CommandBody::Retain { message, ttl_ms: self.retained_ttl_ms() }
            }
            _ => self.other_push(app),
        }
    }

    fn other_session(&mut self, app: AppId) -> CommandBody {
        let holder = Holder { app, terminal: id(self.rng.random_range(0..OTHERS)), ..self.holder() };
        if self.rng.random_bool(0.4) {
            let mut will = self.will();
            will.message.app = app;
            let (will, expiry_s, unacknowledged) = (Some(will), self.rng.random_range(0..4), None);
            let open = OpenSession { holder, clean_start: false, expiry_s, will, unacknowledged };
            return match self.tables.level() >= Level::V0_3 && expiry_s > 1 {
                true => CommandBody::OpenSessionWithRules(open, Box::default()),
                false => CommandBody::OpenSession(open),
            };
        }
        let (qos, options) = (Qos::AtLeastOnce, SubscriptionOptions::default());
        CommandBody::Subscribe {
            holder,
            subscriptions: vec![Subscription { filter: self.filter(), qos, options }],
        }
    }

    fn other_push(&mut self, app: AppId) -> CommandBody {
        let audience = match self.rng.random_range(0..4) {
            0 => Audience::Topic,
            1 => Audience::Aliases(vec!["u1".to_owned()]),
            2 => Audience::And(vec![Audience::All, Audience::Not(Box::new(Audience::Pending(PushId(1))))]),
            _ => Audience::All,
        };
        let topic = TOPICS.choose(&mut self.rng).unwrap();
        let message = Message { app, ..message(audience.kind(), topic, None) };
        CommandBody::AcceptPush(accept(message, audience))
    }
}

/// Returns an `IfUnchanged` command. For odd values of `turn`, it is refused if the settings were ever edited.
fn edit(turn: u64) -> CommandBody {
    let (action, app, what) = ("app.update".to_owned(), String::new(), turn.to_string());
    let act = Act { actor: Actor::default(), action, app, what, shelf: Shelf::Administration };
    CommandBody::IfUnchanged {
        settings: "app".to_owned(),
        revision: if turn.is_multiple_of(2) { u64::MAX } else { 0 },
        body: Box::new(CommandBody::Nothing.audited(Some(act))),
    }
}

/// Returns a command about tokens or keys. Successive turns cycle through the kinds, and every other one is audited.
fn access(turn: u64, now_s: u64) -> CommandBody {
    let (id, name, kid) = (turn.to_string(), "shop".to_owned(), format!("next-{}", turn / 5));
    let expires_s = now_s + turn % 3;
    let change = match turn % 5 {
        0 => {
            let (app, app_id, scopes) = (None, None, Vec::new());
            let token =
                TokenRow { id, name, app, app_id, scopes, kid, issued_s: now_s, expires_s, used_s: 0 };
            AccessChange::NoteTokens(vec![token])
        }
        1 => AccessChange::Revoke {
            revocation: Revocation::Name { name, app: None, issued_until: now_s },
            expires_s,
        },
        2 => AccessChange::AnnounceKey(SigningKey { kid, pkcs8: vec![1].into(), ed25519: [1; 32] }),
        3 => AccessChange::RetireKey(kid),
        _ => AccessChange::Expire { limit: 2 },
    };
    let (action, app, what) = ("access".to_owned(), String::new(), turn.to_string());
    let act =
        Act { actor: Actor::default(), action, app, what, shelf: Shelf::OF_CLUSTER[turn as usize / 2 % 2] };
    CommandBody::Access(change).audited(turn.is_multiple_of(2).then_some(act))
}
