//! `Terminals/SetUser` and `GetUser`: the values that are stored on a user.

use std::fmt::Display;

use cluster_grpc::admin;
use cluster_proto::{
    AppId,
    audience::check_tag_key,
    limits::TAGS_MAX,
    rows::QueueId,
    user::{RECORD_ACTION, RecordChange, UserChange, UserRecord},
};
use raft_store::CommandBody;
use tonic::Status;

use super::{by_key, sign_in::read_user};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services,
        deferred::DeferredWork,
        profile, spelling,
        validate::{self, too_much, wrong},
    },
    status,
};

impl Services {
    pub(super) async fn set_user_record(
        &self,
        caller: &Caller,
        asked: admin::SetUserRecordRequest,
    ) -> Result<admin::UserRecord, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let name = name.to_owned();
        let user = read_user(asked.user.clone())?;
        let change = read_change("", asked)?;
        if self.group().disk_full() && !change.set.is_empty() {
            return Err(status::disk_full());
        }
        let warnings = spelling::of_user(&user, &change.set).into_iter().collect();
        let act = caller.routine(RECORD_ACTION, &name, &user);
        let deferred = DeferredWork::from_now(&self.tables, QueueId::Users(app));
        self.commit_as(act, CommandBody::User(Box::new(UserChange::SetRecord(app, user.clone(), change))))
            .await?;
        deferred.finished().await;
        Ok(admin::UserRecord { warnings, ..self.describe_user(app, user) })
    }

    pub(super) async fn get_user_record(
        &self,
        caller: &Caller,
        asked: admin::UserRecordRequest,
    ) -> Result<admin::UserRecord, Status> {
        let (app, _) = self.app_for(caller, &asked.app).await?;
        let user = read_user(asked.user)?;
        self.linearize().await?;
        Ok(self.describe_user(app, user))
    }

    pub(super) fn describe_user(&self, app: AppId, user: String) -> admin::UserRecord {
        let UserRecord { tags, profile } = self.tables.user_record(app, &user);
        let (tags, tag_lists) = by_key(&tags);
        admin::UserRecord {
            devices: self.tables.device_count(app, &user).unwrap_or(0),
            user,
            tags,
            tag_lists,
            language: profile::text(profile.language),
            time_zone: profile::text(profile.time_zone),
            quiet_hours: profile::text(profile.quiet_hours),
            warnings: Vec::new(),
        }
    }
}

/// Ignores `app` and `user`. `prefix` precedes the name of the field in an error.
pub(in crate::services) fn read_change(
    prefix: impl Display,
    asked: admin::SetUserRecordRequest,
) -> Result<RecordChange, Status> {
    let field = |name: &str| format!("{prefix}{name}");
    let mut set = validate::pairs(field("tag_lists"), asked.tag_lists)?;
    set.extend(asked.tags);
    set.sort();
    set.dedup();
    validate::check_tags(field("tags"), &set)?;
    if asked.remove_tags.len() > TAGS_MAX {
        return Err(too_much(&field("remove_tags"), asked.remove_tags.len(), TAGS_MAX, "keys"));
    }
    for key in &asked.remove_tags {
        check_tag_key(key).map_err(|error| wrong(Reason::LabelInvalid, &field("remove_tags"), error))?;
        if set.iter().any(|(other, _)| other == key) {
            let why = format!("the tag {key:?} is both set and removed: leave one out");
            return Err(wrong(Reason::FieldsConflict, &field("remove_tags"), why));
        }
    }
    let [language, time_zone, quiet_hours] =
        [&asked.language, &asked.time_zone, &asked.quiet_hours].map(Option::as_deref);
    let profile = profile::change(&prefix, language, time_zone, quiet_hours)?;
    // An app has a limited number of other periods, and a sign-in must not fail because of that.
    if profile.quiet_hours.flatten().is_some_and(|hours| !hours.is_on_quarter_hours()) {
        let why = "a user's quiet hours begin and end on quarter hours, such as 22:15-07:00";
        return Err(wrong(Reason::FieldInvalid, &field("quiet_hours"), why));
    }
    Ok(RecordChange { set, remove: asked.remove_tags, profile })
}

/// Returns the change that turns an empty record into this one.
pub(in crate::services) fn as_change(
    UserRecord { tags, profile }: UserRecord,
) -> admin::SetUserRecordRequest {
    let (tags, tag_lists) = by_key(&tags);
    admin::SetUserRecordRequest {
        tags,
        tag_lists,
        language: profile.language,
        time_zone: profile.time_zone,
        quiet_hours: profile.quiet_hours.map(|hours| hours.to_string()),
        ..Default::default()
    }
}
