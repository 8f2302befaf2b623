//! A device in JSON, as `carillon terminal export` writes it and `carillon import` reads it.

use std::collections::BTreeMap;

use cluster_grpc::admin::{Device, DeviceAddress, SetUserRecordRequest};
use cluster_proto::{TerminalId, audience::check_alias};
use fabric_core::profile::parse_change;
use serde::{Deserialize, Serialize};

use super::{Sdk, row};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::cli) struct DeviceRecord {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    alias: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    user_tag_keys: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    language: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quiet_hours: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<UserValues>,
    /// Always written, because it tells this format from others.
    address: Option<AddressRecord>,
    opted_out: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    opted_out_categories: Vec<String>,
}

/// What is stored on the device's user.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct UserValues {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    language: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quiet_hours: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AddressRecord {
    kind: String,
    token: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    p256dh: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    auth: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    native: Option<Sdk>,
}

impl DeviceRecord {
    /// Returns whether a file with this first object holds devices.
    pub(super) fn begins_file(json: &str) -> bool {
        let object = serde_json::from_str::<serde_json::Value>(json).unwrap_or_default();
        object.get("id").is_some() && object.get("address").is_some_and(|address| !address.is_string())
    }

    /// Returns what may be the id and the token in a faulty object, even if that is not valid JSON.
    pub(super) fn in_doubt(json: &str) -> Vec<String> {
        let value_of = |key: &str| {
            let rest = json.split_once(key)?.1.trim_start().strip_prefix(':')?;
            serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?.ok()
        };
        ["\"id\"", "\"token\""].into_iter().filter_map(value_of).collect()
    }

    /// Validates the device as the cluster will.
    pub(super) fn checked(self) -> Result<Device, String> {
        let Self {
            id,
            alias,
            tags,
            user_tag_keys,
            language,
            time_zone,
            quiet_hours,
            user,
            address,
            opted_out,
            opted_out_categories,
        } = self;
        TerminalId::new(&id).map_err(|error| format!("id: {error}"))?;
        alias
            .as_deref()
            .filter(|alias| !alias.is_empty())
            .map_or(Ok(()), check_alias)
            .map_err(|error| format!("alias: {error}"))?;
        parse_change(language.as_deref(), time_zone.as_deref(), quiet_hours.as_deref())
            .map_err(|invalid| format!("{}: {invalid}", invalid.field()))?;
        opted_out_categories.iter().try_for_each(|name| row::check_category(name))?;
        if !user_tag_keys.iter().all(|key| tags.get(key).is_some_and(|values| !values.is_empty())) {
            return Err("user_tag_keys: name only keys that the device has in tags".to_owned());
        }
        let address = address.map(|AddressRecord { kind, token, p256dh, auth, native }| {
            wake::address::of_kind(&kind, &token, &p256dh, &auth)
                .map_err(|it| format!("address.{}: {}", it.field, it.why))?;
            Ok::<_, String>(DeviceAddress { kind, token, p256dh, auth, native: Sdk::to_proto(native) })
        });
        let address = address.transpose()?;
        if user.is_some() && alias.as_deref().is_none_or(str::is_empty) {
            return Err("user: give the device an alias, or leave this out".to_owned());
        }
        let record = user.map(UserValues::checked).transpose().map_err(|why| format!("user: {why}"))?;
        let mut device = Device {
            id,
            alias,
            user_tag_keys,
            language,
            time_zone,
            quiet_hours,
            address,
            opted_out,
            opted_out_categories,
            record,
            ..Device::default()
        };
        for (key, values) in &tags {
            values.iter().try_for_each(|value| row::add_tag(&mut device, key, value))?;
        }
        Ok(device)
    }
}

impl UserValues {
    fn checked(self) -> Result<SetUserRecordRequest, String> {
        let Self { tags, language, time_zone, quiet_hours } = self;
        let profile = parse_change(language.as_deref(), time_zone.as_deref(), quiet_hours.as_deref())
            .map_err(|invalid| format!("{}: {invalid}", invalid.field()))?;
        if profile.quiet_hours.flatten().is_some_and(|hours| !hours.is_on_quarter_hours()) {
            return Err("quiet_hours: use quarter hours, such as 22:15-07:00".to_owned());
        }
        let mut checked = Device::default();
        for (key, values) in &tags {
            values.iter().try_for_each(|value| row::add_tag(&mut checked, key, value))?;
        }
        let tag_lists = checked.tags;
        Ok(SetUserRecordRequest { tag_lists, language, time_zone, quiet_hours, ..Default::default() })
    }
}

impl From<SetUserRecordRequest> for UserValues {
    fn from(record: SetUserRecordRequest) -> Self {
        let single = record.tags.into_iter().map(|(key, value)| (key, vec![value]));
        let tags = single.chain(record.tag_lists.into_iter().map(|(key, list)| (key, list.values))).collect();
        Self { tags, language: record.language, time_zone: record.time_zone, quiet_hours: record.quiet_hours }
    }
}

impl From<Device> for DeviceRecord {
    fn from(device: Device) -> Self {
        let Device {
            id,
            alias,
            tags,
            user_tag_keys,
            language,
            time_zone,
            quiet_hours,
            address,
            opted_out,
            opted_out_categories,
            unreachable: _,
            record,
        } = device;
        let address = address.map(|DeviceAddress { kind, token, p256dh, auth, native }| AddressRecord {
            kind,
            token,
            p256dh,
            auth,
            native: Sdk::of_proto(native),
        });
        let tags = tags.into_iter().map(|(key, list)| (key, list.values)).collect();
        Self {
            id,
            alias,
            tags,
            user_tag_keys,
            language,
            time_zone,
            quiet_hours,
            user: record.map(Into::into),
            address,
            opted_out,
            opted_out_categories,
        }
    }
}
