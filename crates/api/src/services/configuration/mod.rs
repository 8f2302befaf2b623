//! The `Configurations` service: describes the cluster's whole configuration, and checks one that is to replace it.
//!
//! A check uses the validation of the methods that make the changes. It returns the configuration in the spelling in
//! which it would be described afterwards, so that a caller finds the differences by comparing.

mod apps;
pub(crate) mod bridges;
mod faults;

use std::collections::HashMap;

use cluster_grpc::admin::{self, configurations_server::Configurations};
use cluster_proto::{
    AppId, Feature,
    login::{Logins, STEPS_MAX},
    settings::SharedSettings,
};
use tables::Refusal;
use tonic::{Request, Response, Status};

use self::{apps::AppCheck, faults::Faults};
use super::{Services, logins::whole, validate};
use crate::{reason::Reason, status};

#[tonic::async_trait]
impl Configurations for Services {
    async fn get(
        &self,
        request: Request<admin::GetConfigurationRequest>,
    ) -> Result<Response<admin::Configuration>, Status> {
        self.authorizer.allow(&request)?;
        // An update of an app that begins later is newer than the revision of this read.
        drop(self.app_change.lock().await);
        self.prepare_configuration().await?;
        let only = request.into_inner().app;
        let settings = if only.is_empty() { Some(self.cluster_settings().await?) } else { None };
        let services = self.clone();
        let described = self.read_long(move |_| services.describe_configuration(&only)).await?;
        Ok(Response::new(admin::Configuration { settings, ..described }))
    }

    async fn check(
        &self,
        request: Request<admin::Configuration>,
    ) -> Result<Response<admin::CheckedConfiguration>, Status> {
        self.authorizer.allow(&request)?;
        self.prepare_configuration().await?;
        let may_store_keys = self.refuse_unencrypted().await;
        let (services, asked) = (self.clone(), request.into_inner());
        self.read_long(move |_| services.check_configuration(asked, may_store_keys)).await?.map(Response::new)
    }
}

impl Services {
    async fn prepare_configuration(&self) -> Result<(), Status> {
        self.linearize().await?;
        self.require(Feature::ConfigurationFiles)
    }

    /// Describes everything except the cluster settings, or `only` one app.
    fn describe_configuration(&self, only: &str) -> admin::Configuration {
        let (logins, choices) = (self.tables.logins(), self.tables.event_choices());
        let describe = |(app, name)| apps::describe(self, app, name, &logins, &choices);
        if !only.is_empty() {
            let app = self.tables.app_by_name(only).and_then(|app| describe((app, only.to_owned())));
            return admin::Configuration { apps: app.into_iter().collect(), ..Default::default() };
        }
        let mut apps: Vec<_> = self.tables.apps().into_iter().filter_map(describe).collect();
        apps.sort_by(|one, other| one.name.cmp(&other.name));
        admin::Configuration {
            settings: None,
            apps,
            logins: whole::stored(&self.tables).into_iter().map(|step| step.described).collect(),
            bridges: bridges::stored(&self.tables).into_iter().map(|bridge| bridge.described).collect(),
        }
    }

    fn check_configuration(
        &self,
        asked: admin::Configuration,
        may_store_keys: Result<(), Status>,
    ) -> Result<admin::CheckedConfiguration, Status> {
        let admin::Configuration { settings, mut apps, logins, bridges } = asked;
        if logins.len() > 2 * STEPS_MAX {
            return Err(validate::too_much("logins", logins.len(), STEPS_MAX, "steps"));
        }
        let shared = match &settings {
            Some(settings) => {
                SharedSettings { set: settings.values.clone().into_iter().collect(), ..Default::default() }
            }
            None => SharedSettings::clone(&self.tables.shared_settings()),
        };
        let webhook_limits = self.setting_rules().ok_or_else(status::going_down)?.webhook_limits(&shared);
        let mut faults = Faults::default();

        apps.sort_by(|one, other| one.name.cmp(&other.name));
        let mut ids = HashMap::new();
        for (app, unused) in apps.iter().zip((0..u32::MAX).rev()) {
            let id = self.tables.app_by_name(&app.name).unwrap_or(AppId(unused));
            if ids.insert(app.name.as_str(), id).is_some() {
                return Err(validate::wrong(Reason::FieldInvalid, "apps", "two apps have the same name"));
            }
        }
        let find_app = |name: &str| {
            let why = || format!("there is no app {name:?}: add the app, or correct the name");
            ids.get(name).copied().ok_or_else(|| validate::wrong(Reason::AppNotFound, "app", why()))
        };

        let mut check = AppCheck::new(self, webhook_limits, may_store_keys);
        let checked = apps.iter().map(|app| check.app(ids[app.name.as_str()], app, &mut faults)).collect();
        let steps = whole::read(&logins, &whole::stored(&self.tables), find_app);
        let steps =
            logins.iter().zip(steps).filter_map(|(asked, step)| faults.take(&["logins", &asked.name], step));
        let (steps, logins) = steps.map(|step| (step.step, step.described)).unzip();
        if !tables::logins_fit(&Logins { steps, ..check.into_logins() }) {
            faults.add(&["logins"], &status::refusal(&Refusal::LoginsFull));
        }
        let bridges = bridges::check(&self.tables, bridges, find_app, &mut faults);
        Ok(admin::CheckedConfiguration {
            configuration: Some(admin::Configuration { settings, apps: checked, logins, bridges }),
            faults: faults.into_list(),
        })
    }
}
