//! Checks the pushes of a call against the caller's rights and the tables, and builds their commands.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Audience, Feature, PushKind, Qos, TerminalSet,
    command::{AcceptOption, AcceptPush},
    limits::SESSION_EXPIRY_MAX,
    provenance::AudienceText,
    sending::SendingRules,
    settings::publish_lifetime_ms,
    wake::RECALL_TYPE,
};
use tonic::Status;

use super::{
    conflicts::RequestDetails,
    local_time, notification, provenance, release,
    request::{self, PushLimits},
    traced::{CallTrace, PushTrace},
    unknown,
    wake_options::Undecided,
    zero_ttl,
};
use crate::{
    auth::Caller,
    services::{Services, audience_request, sending},
    status,
};

/// A push that may be proposed. It is passed in a box, because it is large and moves often.
pub(super) struct Checked {
    pub(super) accept: AcceptPush,
    pub(super) options: Vec<AcceptOption>,
    pub(super) written: Option<AudienceText>,
    pub(super) app_has_quiet_hours: bool,
    pub(super) wake_warning: Option<&'static str>,
    pub(super) trace: PushTrace,
}

impl Checked {
    /// Returns the bytes of the payload and all translations.
    pub(super) fn texts_len(&self) -> usize {
        let translations = AcceptOption::texts(&self.options);
        self.accept.message.payload.len() + translations.map(|text| text.payload.len()).sum::<usize>()
    }

    /// Returns the bytes that the command has for who is online and for a resolved audience.
    pub(super) fn sets_len(&self) -> usize {
        let resolved = self.options.iter().map(|option| match option {
            AcceptOption::Resolved(resolved) => resolved.size(),
            _ => 0,
        });
        self.accept.online.as_ref().map_or(0, TerminalSet::serialized_size) + resolved.sum::<usize>()
    }
}

/// Holds what all pushes of one call share, so that it is read once.
pub(super) struct Checker<'a> {
    services: &'a Services,
    caller: &'a Caller,
    trace: &'a CallTrace,
    now_ms: u64,
    /// The app of the previous push, under the name in its request.
    app: Option<(String, App)>,
    /// That app's rules, if it has any.
    rules: Option<SendingRules>,
}

/// An app in which the caller may act.
#[derive(Clone, Copy)]
struct App {
    id: AppId,
    has_rate_quota: bool,
    has_quiet_hours: bool,
    /// `None` if the app has no push service.
    wakes_by_default: Option<bool>,
    has_native_addresses: bool,
    ttl_default: Duration,
    ttl_max: Duration,
}

impl<'a> Checker<'a> {
    pub(super) fn new(services: &'a Services, caller: &'a Caller, trace: &'a CallTrace) -> Self {
        Self { services, caller, trace, now_ms: services.authorizer.now_ms(), app: None, rules: None }
    }

    /// Moves the content of a request into its command. The trace of a push that is refused ends here.
    pub(super) async fn check(
        &mut self,
        request: &mut admin::PushRequest,
        qos_default: Qos,
    ) -> Result<Box<Checked>, Status> {
        zero_ttl::restore_original(&self.services.tables, request);
        let mut trace = self.trace.push(request);
        match self.command(request, qos_default).await {
            Ok(mut checked) => {
                trace.pass_on(&mut checked.accept.message.properties);
                checked.trace = trace;
                Ok(checked)
            }
            Err(status) => {
                trace.answered(Err(&status));
                Err(status)
            }
        }
    }

    async fn app(&mut self, name: &str) -> Result<App, Status> {
        if let Some((_, app)) = self.app.as_ref().filter(|(previous, _)| previous == name) {
            return Ok(*app);
        }
        let tables = &self.services.tables;
        let (id, _) = self.services.app_for(self.caller, name).await?;
        let ttl_max = self.services.ttl_max.get();
        let ttl_default = Duration::from_millis(tables.settings().ttl_default_ms).min(ttl_max);
        let has_wake_service = tables.has_wake_service(id);
        let app = App {
            id,
            has_rate_quota: tables.quotas_of(id).pushes_per_s > 0,
            has_quiet_hours: tables.app_has_quiet_hours(id),
            wakes_by_default: has_wake_service.then(|| tables.wakes_by_default(id)),
            has_native_addresses: has_wake_service && tables.may_have_native_addresses(id),
            ttl_default,
            ttl_max,
        };
        self.app = Some((name.to_owned(), app));
        self.rules = tables.sending_rules(id);
        Ok(app)
    }

    async fn command(
        &mut self,
        request: &mut admin::PushRequest,
        qos_default: Qos,
    ) -> Result<Box<Checked>, Status> {
        let services = self.services;
        let App {
            id: app,
            has_rate_quota,
            has_quiet_hours,
            wakes_by_default,
            has_native_addresses,
            ttl_default,
            ttl_max,
        } = self.app(&request.app).await?;
        if notification::has_platform_fields(request) {
            services.require(Feature::NativeWakes)?;
        }
        let unknown_ids = unknown::requested(request.refuse_unknown, request.skip_unknown)?;
        let options = request::accept_options(request)?;
        let undecided = Undecided::of(request, wakes_by_default)?;
        let is_for_native = has_native_addresses && request.notification.is_some() && !request.no_wake;
        let asked = RequestDetails::of(request);
        let at_local = local_time::read(request.release.as_ref(), self.now_ms)?;
        let takes_publish_ttl = request.published && request.ttl_ms == 0 && !request.now_or_never;
        let limits = PushLimits { ttl_default, ttl_max, qos_default };
        let accept = request::push(request, app, limits, self.now_ms)?;
        let expression = audience_request::text(request.audience.as_ref());
        let written = provenance::written(&accept.audience, expression);
        let mut checked = Box::new(Checked {
            accept,
            options,
            written,
            app_has_quiet_hours: has_quiet_hours,
            wake_warning: None,
            trace: PushTrace::default(),
        });
        let Checked { accept, options, wake_warning, .. } = &mut *checked;
        *wake_warning = undecided.and_then(|undecided| undecided.decide(accept, options));
        if is_for_native && wake_warning.is_none() {
            *wake_warning = super::wake_options::unwakeable_warning(accept, options);
        }
        if takes_publish_ttl {
            accept.ttl_ms = services.publish_ttl_ms(accept.message.kind, ttl_max);
        }
        services.reconcile(&asked, accept).await?;
        if let Some(Err(refusal)) = self.rules.as_ref().map(|rules| check_category(rules, accept, options)) {
            services.refuse_unless_repeated(accept, refusal).await?;
        }
        if let Some(local) = at_local {
            if let Err(conflict) = local_time::check_not_over(&local, accept.ttl_ms, self.now_ms) {
                services.refuse_unless_repeated(accept, conflict).await?;
            }
            options.push(AcceptOption::AtLocal(local));
        }
        services.check_options(accept, options).await?;
        if has_native_addresses && wake_warning.is_none() {
            *wake_warning = options.iter().find_map(|option| match option {
                AcceptOption::Wake(wake) => super::wake_options::native_warning(accept, wake),
                _ => None,
            });
        }
        if let Some(plan) = &mut accept.options.release {
            release::for_level(plan, services.tables.level());
        }
        unknown::apply_setting(&services.tables, app, unknown_ids, &mut accept.audience);
        if options.contains(&AcceptOption::LateAudience) {
            request::check_late(&accept.audience)?;
            // Below level 9, a newer push would have to replace one that has no audience yet.
            if accept.options.collapse_key.is_some() {
                services.require(Feature::CollapseByRelease)?;
            }
            // Apply will not refuse them any more, so it is done here.
            let is_repeated =
                accept.idempotency.as_ref().is_some_and(|call| services.tables.knows_key(app, &call.key));
            if !is_repeated && accept.audience.mentions(&|part| matches!(part, Audience::Terminals(_))) {
                services.resolve_audience(app, accept.audience.clone(), accept.message.topic.clone()).await?;
            }
            audience_request::allow_deleted(&mut accept.audience);
        }
        services.group().accepts_pushes().map_err(status::propose)?;
        if has_rate_quota {
            services.control.admit_push(app).await.map_err(status::too_fast)?;
        }
        Ok(checked)
    }
}

/// A push to subscribers can have no category, and the silent wake of a recall is Carillon's own.
fn check_category(rules: &SendingRules, push: &AcceptPush, options: &[AcceptOption]) -> Result<(), Status> {
    let category = options.iter().find_map(|option| match option {
        AcceptOption::Category(name) => Some(name.as_str()),
        _ => None,
    });
    let is_recall = push.message.properties.content_type.as_deref() == Some(RECALL_TYPE)
        && push.message.payload.is_empty()
        && AcceptOption::texts(options).next().is_none();
    if push.message.kind == PushKind::Topic || is_recall {
        Ok(())
    } else {
        sending::check_category(rules, category)
    }
}

impl Services {
    async fn check_options(&self, accept: &AcceptPush, options: &[AcceptOption]) -> Result<(), Status> {
        for option in options {
            match option {
                AcceptOption::WaitForDevice => super::waiting::check(accept, options)?,
                AcceptOption::Wake(wake) => self.check_wake(accept, wake, options).await?,
                AcceptOption::Enough(enough) => super::enough::check(accept, *enough)?,
                AcceptOption::Texts(texts) => super::wake_options::check_texts(accept, texts, options)?,
                AcceptOption::Variants(variants) => {
                    super::variants::check(accept, options)?;
                    variants
                        .iter()
                        .try_for_each(|it| super::wake_options::check_texts(accept, &it.texts, options))?;
                }
                AcceptOption::Template => self.check_template(accept, options).await?,
                AcceptOption::Fallback(_) => self.check_fallback(accept).await?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Refuses a push whose parts contradict each other, unless apply will answer it by its idempotency key.
    async fn reconcile(&self, asked: &RequestDetails, accept: &mut AcceptPush) -> Result<(), Status> {
        let Err(conflict) = asked.reconcile(accept, || self.tables.true_ms(self.group().now_ms())) else {
            return Ok(());
        };
        self.refuse_unless_repeated(accept, conflict).await
    }

    pub(super) async fn refuse_unless_repeated(
        &self,
        accept: &AcceptPush,
        conflict: Status,
    ) -> Result<(), Status> {
        let Some(call) = &accept.idempotency else { return Err(conflict) };
        self.linearize().await?;
        if self.tables.knows_key(accept.message.app, &call.key) { Ok(()) } else { Err(conflict) }
    }

    /// The time to live of a push that passes on a PUBLISH without expiry.
    fn publish_ttl_ms(&self, kind: PushKind, ttl_max: Duration) -> u64 {
        let ttl_ms = publish_lifetime_ms(self.tables.publish_ttl_ms(), ttl_max.as_millis() as u64);
        match kind {
            PushKind::Topic => ttl_ms,
            // It is owed to a terminal, and would outlive the session.
            PushKind::Identity => ttl_ms.min(SESSION_EXPIRY_MAX.as_millis() as u64),
        }
    }
}
