//! Reads, validates and changes the cluster settings.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::{
    Feature,
    limits::{OWED_PER_TERMINAL_MAX, PUSH_TTL_MAX},
};
use raft_store::{CommandBody, SettingsChange};
use tonic::Status;

use super::{members::unfinished, shared_settings::ACTION};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, audit, validate::wrong},
    status,
};

impl Services {
    pub(in crate::services) async fn cluster_settings(&self) -> Result<admin::ClusterSettings, Status> {
        self.linearize().await?;
        Ok(self.described_settings())
    }

    pub(super) async fn change_settings(
        &self,
        caller: &Caller,
        asked: admin::ClusterSettings,
    ) -> Result<admin::ClusterSettings, Status> {
        let has_shared = !(asked.values.is_empty() && asked.reset.is_empty());
        let needed = if has_shared {
            Feature::SharedSettings
        } else if asked.strict_apps.is_some() {
            Feature::StrictApps
        } else if asked.publish_ttl_ms.is_some() {
            Feature::PublishTtl
        } else {
            Feature::ClusterSettings
        };
        if !self.tables.has(needed) {
            let members = self.group().members();
            let replicas = self.group().replicas();
            let waits_for = unfinished(self.tables.level(), &members, &replicas.borrow());
            return Err(status::upgrade_unfinished(needed.level(), &waits_for));
        }
        // Settings depend on each other, so a change is checked against the result of the previous one.
        let _changing = self.settings_change.lock().await;
        self.linearize().await?;
        let shared = has_shared.then(|| self.check_shared(&asked)).transpose()?;
        let change = checked(&asked, shared.as_ref().map_or(self.ttl_max.get(), |shared| shared.ttl_max))?;
        if asked.validate_only {
            return Ok(self.described_settings());
        }
        let what = audit::given([
            ("owed_per_terminal_max", change.owed_per_terminal_max),
            ("ttl_default_ms", change.ttl_default_ms),
            ("retained_max", change.retained_max),
            ("retained_bytes_max", change.retained_bytes_max),
            ("publish_ttl_ms", asked.publish_ttl_ms),
            ("strict_apps", asked.strict_apps.map(u64::from)),
        ]);
        if let Some(shared) = shared {
            self.commit_shared(caller, shared.change).await?;
        }
        if !(has_shared && what.is_empty()) {
            tracing::info!(?change, asked.publish_ttl_ms, "changing the cluster settings");
            let committed =
                self.commit_as(caller.act(ACTION, "", what), CommandBody::ChangeSettings(change)).await;
            committed.map_err(|status| if has_shared { status::done_but(status) } else { status })?;
        }
        if let Some(is_on) = asked.strict_apps {
            self.commit(CommandBody::SetStrictApps(is_on)).await.map_err(status::done_but)?;
        }
        if let Some(ttl_ms) = asked.publish_ttl_ms {
            self.commit(CommandBody::SetPublishTtl(ttl_ms)).await.map_err(status::done_but)?;
        }
        Ok(self.described_settings())
    }

    fn described_settings(&self) -> admin::ClusterSettings {
        let settings = self.tables.settings();
        let (values, states) = self.described_shared();
        admin::ClusterSettings {
            owed_per_terminal_max: Some(settings.owed_per_terminal_max),
            ttl_default_ms: Some(settings.ttl_default_ms),
            retained_max: Some(settings.retained_max),
            retained_bytes_max: Some(settings.retained_bytes_max),
            publish_ttl_ms: Some(self.tables.publish_ttl_ms()),
            strict_apps: Some(self.tables.has_strict_apps()),
            values,
            settings: states,
            ..Default::default()
        }
    }
}

/// As the configuration is checked where it sets the same.
fn checked(asked: &admin::ClusterSettings, ttl_max: Duration) -> Result<SettingsChange, Status> {
    let invalid = |field, why: String| Err(wrong(Reason::FieldInvalid, field, why));
    let most = OWED_PER_TERMINAL_MAX as u64;
    if asked.owed_per_terminal_max.is_some_and(|max| !(1..=most).contains(&max)) {
        return invalid("owed_per_terminal_max", format!("must be 1 to {most}"));
    }
    let most = ttl_max.min(PUSH_TTL_MAX).as_millis();
    if asked.ttl_default_ms.is_some_and(|ms| ms == 0 || u128::from(ms) > most) {
        return invalid("ttl_default_ms", format!("must be 1 to {most} (push.ttl_max)"));
    }
    if asked.publish_ttl_ms.is_some_and(|ms| u128::from(ms) > most) {
        return invalid(
            "publish_ttl_ms",
            format!("must be 1 to {most} (push.ttl_max), or 0 for as long as the session"),
        );
    }
    Ok(SettingsChange {
        owed_per_terminal_max: asked.owed_per_terminal_max,
        ttl_default_ms: asked.ttl_default_ms,
        retained_max: asked.retained_max,
        retained_bytes_max: asked.retained_bytes_max,
    })
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn what_no_configuration_may_say_is_refused_with_its_bounds() {
        let hour = Duration::from_secs(3_600);
        let none = admin::ClusterSettings::default();
        for (asked, says) in [
            (admin::ClusterSettings { owed_per_terminal_max: Some(0), ..none.clone() }, "1 to 10000"),
            (admin::ClusterSettings { owed_per_terminal_max: Some(10_001), ..none.clone() }, "1 to 10000"),
            (admin::ClusterSettings { ttl_default_ms: Some(0), ..none.clone() }, "1 to 3600000"),
            (admin::ClusterSettings { ttl_default_ms: Some(3_600_001), ..none.clone() }, "push.ttl_max"),
        ] {
            let status = checked(&asked, hour).expect_err("refused");
            assert_eq!(status.code(), Code::InvalidArgument);
            assert!(status.message().contains(says), "{}", status.message());
        }
        assert_eq!(checked(&none, hour).expect("no change"), SettingsChange::default());
    }
}
