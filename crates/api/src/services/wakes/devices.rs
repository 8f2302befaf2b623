//! `Wakes/ImportDevices` and `Wakes/ExportDevices`.

use std::collections::{BTreeSet, HashMap};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use cluster_grpc::admin;
use cluster_proto::{
    AppId, TerminalId, TerminalSet,
    audience::check_alias,
    audit::Act,
    command::NewTerminal,
    limits::CATEGORIES_MAX,
    rows::QueueId,
    user::{RecordChange, UserRecord},
    wake::{Address, Device, DeviceImport},
};
use futures_util::stream::{BoxStream, StreamExt as _, try_unfold};
use raft_store::CommandBody;
use tables::{Applied, ENTRY_WEIGHT_MAX, Tables, TerminalRecord};
use tonic::Status;

use super::addresses::{native_to_proto, read_native};
use crate::{
    auth::{Caller, StreamCaller},
    reason::Reason,
    services::{
        Services, category, profile,
        terminals::records,
        validate::{self, too_much, wrong},
    },
    status,
};

/// The devices of one call or page.
const DEVICES_MAX: usize = 1_000;
/// The changes of user in one command, as in a registration.
const USER_CHANGES_MAX: u64 = 64;
/// The size at which a message of an export ends early. It stays well below gRPC's usual limit of 4 MiB.
const PAGE_BYTES: usize = 1024 * 1024;

impl Services {
    /// Checks all devices, and then imports them in commands that each fit into a log entry.
    pub(super) async fn import_all(
        &self,
        act: Act,
        app: AppId,
        signed_by: Option<String>,
        restores_deleted: bool,
        asked: Vec<admin::Device>,
    ) -> Result<admin::ImportDevicesResponse, Status> {
        let len = asked.len();
        validate::some("devices", len)?;
        if len > DEVICES_MAX {
            return Err(too_much("devices", len, DEVICES_MAX, "devices"));
        }
        let mut rest = self.read_long(move |_| read_all(asked)).await??;
        self.refuse_bridges(app, rest.iter().map(|device| &device.terminal.id))?;
        let (mut act, mut sums) = (self.kept(act), admin::ImportDevicesResponse::default());
        while !rest.is_empty() {
            let done = len - rest.len();
            let (devices, leaving) = self.next_import(app, &mut rest);
            let import = DeviceImport { app, signed_by: signed_by.clone(), restores_deleted, devices };
            let body = CommandBody::ImportDevices(Box::new(import)).audited(act.take());
            let applied = match self.group().disk_full() {
                true => Err(status::disk_full()),
                false => self.change_users(QueueId::SignOuts(app), leaving, body).await,
            };
            let failed = match applied {
                Ok(Applied::Imported(counts)) => {
                    sums.added += counts.added;
                    sums.changed += counts.changed;
                    sums.unchanged += counts.unchanged;
                    sums.have_library += counts.have_library;
                    sums.duplicates += counts.duplicates;
                    sums.deleted += counts.deleted;
                    sums.removed_addresses += counts.removed_addresses;
                    sums.address_taken += counts.address_taken;
                    continue;
                }
                Ok(other) => status::unexpected(&other),
                Err(failed) => failed,
            };
            return Err(match done {
                0 => failed,
                _ => status::after(&format!("the first {done} of {len} devices are imported"), &failed),
            });
        }
        Ok(sums)
    }

    /// Takes the devices of one command from the front. Also returns the terminals whose users it may sign out.
    fn next_import(&self, app: AppId, rest: &mut Vec<Device>) -> (Vec<Device>, TerminalSet) {
        let (mut len, mut weight, mut changed) = (0, 0, TerminalSet::new());
        for device in &*rest {
            weight += self.tables.weight_of_import(app, device);
            if len > 0 && (weight > ENTRY_WEIGHT_MAX || changed.len() == USER_CHANGES_MAX) {
                break;
            }
            len += 1;
            let NewTerminal { id, alias, .. } = &device.terminal;
            if let Some(no) = alias.as_deref().and_then(|alias| self.with_other_alias(app, id, alias)) {
                changed.insert(no);
            }
        }
        let leaving = if self.tables.alias_change_logs_out(app) { changed } else { TerminalSet::new() };
        (rest.drain(..len).collect(), leaving)
    }

    /// Checks a request, and records it in the audit log. Returns the app, and the id after which the export begins.
    pub(super) async fn begin_export(
        &self,
        caller: &Caller,
        admin::ExportDevicesRequest { app, after }: admin::ExportDevicesRequest,
    ) -> Result<(AppId, Option<TerminalId>), Status> {
        let (app, name) = self.app_for(caller, &app).await?;
        let after = validate::after(after)?;
        let what = after
            .as_ref()
            .map_or_else(|| "all terminals".to_owned(), |id| format!("the terminals after {id}"));
        self.linearize().await?;
        self.record(caller.act("terminal.export", name, what)).await?;
        Ok((app, after))
    }

    /// Returns the next terminals after an id, and the id of the last, or `None` at the end.
    pub(super) async fn export_page(
        &self,
        app: AppId,
        after: Option<TerminalId>,
    ) -> Result<Option<(Vec<admin::Device>, TerminalId)>, Status> {
        let read = move |tables: &Tables| {
            let (mut devices, mut bytes, mut last) = (Vec::new(), 0, None);
            for record in tables.list_terminals(app, after.as_ref(), DEVICES_MAX) {
                if bytes >= PAGE_BYTES {
                    break;
                }
                last = Some(record.id.clone());
                bytes += prost::Message::encoded_len(devices.push_mut(describe(tables, record)));
            }
            Some((devices, last?))
        };
        self.read_long(read).await
    }

    /// Streams the terminals after an id, as fast as the caller reads and while its token is valid.
    pub(super) fn export_after(
        &self,
        caller: StreamCaller,
        app: AppId,
        after: Option<TerminalId>,
    ) -> BoxStream<'static, Result<admin::ExportDevicesResponse, Status>> {
        let next = move |(services, mut caller, after): (Self, StreamCaller, Option<TerminalId>)| async move {
            caller.now()?;
            let page = services.export_page(app, after).await?;
            Ok(page.map(|(devices, last)| {
                (admin::ExportDevicesResponse { devices }, (services, caller, Some(last)))
            }))
        };
        try_unfold((self.clone(), caller, after), next).boxed()
    }
}

fn read_all(asked: Vec<admin::Device>) -> Result<Vec<Device>, Status> {
    let mut ids = BTreeSet::new();
    let read_one = |(at, asked)| {
        let device = read(&format!("devices[{at}]"), asked)?;
        if !ids.insert(device.terminal.id.clone()) {
            let why = "an earlier device has this id: give each id once in a call";
            return Err(wrong(Reason::FieldsConflict, &format!("devices[{at}].id"), why));
        }
        Ok(device)
    };
    asked.into_iter().enumerate().map(read_one).collect()
}

fn read(field: &str, asked: admin::Device) -> Result<Device, Status> {
    let admin::Device {
        id,
        alias,
        tags,
        language,
        time_zone,
        quiet_hours,
        address,
        opted_out,
        opted_out_categories,
        unreachable,
        mut user_tag_keys,
        record,
    } = asked;
    let has_text = [&alias, &language, &time_zone, &quiet_hours].iter().any(|text| text.is_some());
    if unreachable && (has_text || address.is_some() || !tags.is_empty()) {
        let why = "an unreachable device has only an id and opt-outs: leave out its other fields";
        return Err(wrong(Reason::FieldsConflict, &format!("{field}.unreachable"), why));
    }
    let id = validate::id(&format!("{field}.id"), id)?;
    if let Some(alias) = alias.as_deref().filter(|alias| !alias.is_empty()) {
        check_alias(alias).map_err(|error| wrong(Reason::LabelInvalid, &format!("{field}.alias"), error))?;
    }
    let record = record.map(|record| read_record(field, alias.as_deref(), record)).transpose()?;
    let mut tags = validate::pairs(format_args!("{field}.tags"), tags)?;
    tags.dedup();
    user_tag_keys.sort();
    user_tag_keys.dedup();
    if !user_tag_keys.iter().all(|key| tags.iter().any(|(other, _)| other == key)) {
        let why = "name only keys that the device has in tags";
        return Err(wrong(Reason::FieldInvalid, &format!("{field}.user_tag_keys"), why));
    }
    let [language, time_zone, quiet_hours] = [&language, &time_zone, &quiet_hours].map(Option::as_deref);
    if opted_out_categories.len() > CATEGORIES_MAX {
        let field = format!("{field}.opted_out_categories");
        return Err(too_much(&field, opted_out_categories.len(), CATEGORIES_MAX, "categories"));
    }
    let categories = opted_out_categories.iter().map(|name| {
        let field = format!("{field}.opted_out_categories");
        let why = "a category has 1 to 64 characters from a-z, 0-9, '-', '_' and '.'";
        category::read(name).ok().flatten().ok_or_else(|| wrong(Reason::FieldInvalid, &field, why))
    });
    Ok(Device {
        terminal: NewTerminal { id, tags: Some(tags).filter(|tags| !tags.is_empty()), alias },
        profile: profile::change(format_args!("{field}."), language, time_zone, quiet_hours)?,
        address: address.map(|address| read_address(field, &address)).transpose()?,
        is_opted_out: opted_out,
        declined_categories: categories.collect::<Result<BTreeSet<_>, _>>()?.into_iter().collect(),
        is_unreachable: unreachable,
        user_tag_keys,
        record,
    })
}

fn read_record(
    field: &str,
    alias: Option<&str>,
    asked: admin::SetUserRecordRequest,
) -> Result<(String, RecordChange), Status> {
    match alias.filter(|alias| !alias.is_empty() && asked.app.is_empty() && asked.user.is_empty()) {
        Some(alias) => Ok((alias.to_owned(), records::read_change(format_args!("{field}.record."), asked)?)),
        None => {
            let why = "name the user in the device's alias, and leave out app and user here";
            Err(wrong(Reason::FieldsConflict, &format!("{field}.record"), why))
        }
    }
}

fn read_address(field: &str, asked: &admin::DeviceAddress) -> Result<Address, Status> {
    let address =
        wake::address::of_kind(&asked.kind, &asked.token, &asked.p256dh, &asked.auth).map_err(|invalid| {
            wrong(Reason::FieldInvalid, &format!("{field}.address.{}", invalid.field), invalid.why)
        })?;
    Ok(address.of_native(read_native(&format!("{field}.address.native"), asked.native)?))
}

fn describe(
    tables: &Tables,
    TerminalRecord { no, app, id, tags, alias, .. }: TerminalRecord,
) -> admin::Device {
    let mut lists = HashMap::<_, admin::TagValues>::new();
    let record = alias.as_ref().map(|alias| tables.user_record(app, alias));
    tables
        .own_tags(no, tags)
        .into_iter()
        .for_each(|(key, value)| lists.entry(key).or_default().values.push(value));
    let profile = tables.own_profile(no);
    let mut user_tag_keys = tables.user_tag_keys(no);
    user_tag_keys.retain(|key| lists.contains_key(key));
    admin::Device {
        id: id.into(),
        alias,
        tags: lists,
        language: profile.language,
        time_zone: profile.time_zone,
        quiet_hours: profile.quiet_hours.map(|hours| hours.to_string()),
        address: tables.wake_addresses(app, [no]).pop().map(|(_, row)| describe_address(&row.address)),
        opted_out: !tables.opted_out(app, &TerminalSet::one(no)).is_empty(),
        opted_out_categories: tables.opted_out_categories(app, no).into_iter().collect(),
        unreachable: false,
        record: record.filter(|record| *record != UserRecord::default()).map(records::as_change),
        user_tag_keys,
    }
}

fn describe_address(Address { target, key }: &Address) -> admin::DeviceAddress {
    let keys =
        key.as_ref().map(|key| [&key.p256dh, &key.auth.0].map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes)));
    let [p256dh, auth] = keys.unwrap_or_default();
    admin::DeviceAddress {
        kind: wake::address::kind(target).to_owned(),
        token: target.as_str().to_owned(),
        p256dh,
        auth,
        native: native_to_proto(target),
    }
}
