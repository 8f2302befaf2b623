//! Turns the cells of a table's row into a device.

use std::collections::HashMap;

use cluster_grpc::admin::{Device, DeviceAddress, SetUserRecordRequest};
use cluster_proto::{
    TerminalId,
    audience::{check_alias, check_tag_key, check_tag_value},
    limits::{CATEGORY_LEN_MAX, TAGS_MAX},
};
use fabric_core::profile::{self, Invalid};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::{
    Content, Fault, Row, Sdk, UNREACHABLE,
    columns::{Columns, Role, is_status, looks_like},
};

/// OneSignal's platforms by number and name, each with the kind of its address or the name of what is left out.
const DEVICE_TYPES: [(&str, Result<&str, &str>); 9] = [
    ("0 9 iospush macospush", Ok("apns")),
    ("1 androidpush", Ok("fcm")),
    ("5 8 12 17 chromepush firefoxpush safaripush", Ok("webpush")),
    ("13 huaweipush", Ok("huawei")),
    ("2 10 fireospush", Err("Amazon devices")),
    ("3 6 windowspush", Err("Windows apps")),
    ("4 chromeextensionpush", Err("Chrome extensions")),
    ("7 safarilegacypush", Err("subscriptions of Safari before version 16")),
    ("11 14 email sms", Err("mail addresses and phone numbers")),
];

/// How SQL, pandas and programs write an empty cell. In a tag, only the first two mean that.
const NULLS: [&str; 8] = ["NULL", "\\N", "null", "None", "NaN", "nan", "undefined", "<NA>"];
/// A spreadsheet saves a boolean in its user's language.
const FLAGS: [(bool, &str); 2] = [
    (true, "t true 1 y yes wahr vrai verdadero verdadeiro vero waar prawda sant истина"),
    (false, "f false 0 n no falsch faux falso onwaar fałsz falskt ложь"),
];
/// The values of a column `status` that mean an opt-out.
const OPTED_OUT: [&str; 6] = ["unsubscribed", "opted_out", "opted-out", "disabled", "inactive", "deleted"];
/// OneSignal subscribes Firefox with a key that all its customers share.
const FIREFOX: &str = "https://updates.push.services.mozilla.com/wpush/v2/";

struct Cells<'a> {
    columns: &'a Columns,
    cells: &'a [String],
}

pub(super) fn read(columns: &Columns, line: usize, mut cells: Vec<String>) -> Row {
    let len = columns.all.len();
    // An additional cell that is empty may be the row's last one, pushed aside by a separator in another.
    if !(len..=columns.width).contains(&cells.len()) || cells[len..].iter().any(|cell| !cell.is_empty()) {
        let why = format!(
            "the row has {} cells, but the header has {len}: quote any cell that contains the separator, and if all rows \
             end with a separator, end the header with one too",
            cells.len()
        );
        let at = cells.len().min(len);
        let name = columns.all.get(at).map_or("not in the header", |(_, name)| name);
        let fault = Fault { column: Some((at + 1, name.to_owned())), why };
        return Row::unreadable(line, fault, names_if_shifted(columns, &cells));
    }
    for (cell, (role, _)) in cells.iter_mut().zip(&columns.all) {
        if NULLS[..if *role == Role::Tag { 2 } else { NULLS.len() }].contains(&cell.as_str()) {
            cell.clear();
        }
        // pandas saves whole numbers as fractions if their column has an empty cell.
        let is_code = matches!(
            role,
            Role::DeviceType
                | Role::TestType
                | Role::NotificationTypes
                | Role::Sandbox
                | Role::OptedOut
                | Role::Subscribed
        );
        if is_code && cell.ends_with(".0") {
            cell.truncate(cell.len() - 2);
        }
    }
    let (cells, mut faults) = (Cells { columns, cells: &cells }, Vec::new());
    let (content, in_doubt) = match cells.device(&mut faults) {
        Ok(content) => (content, Vec::new()),
        Err(fault) => {
            faults.push(fault);
            cells.only_opt_outs()
        }
    };
    Row { line, content, faults, in_doubt }
}

/// Returns what may be the id and the token of a row with too many or too few cells. The cells before the fault are in
/// place if counted from the left, and the others if counted from the right. A first column is never after the fault.
fn names_if_shifted(columns: &Columns, cells: &[String]) -> Vec<String> {
    let len = columns.all.len();
    let padding = vec![String::new(); len.saturating_sub(cells.len())];
    let [left, mut right] = [[cells, &padding].concat(), [&padding, cells].concat()];
    right.drain(..right.len().saturating_sub(columns.width));
    right[0].clone_from(&left[0]);
    [&left[..len], &right].into_iter().flat_map(|cells| Cells { columns, cells }.names()).collect()
}

impl<'a> Cells<'a> {
    /// Adds the faults that cost only one value to `faults`.
    fn device(&self, faults: &mut Vec<Fault>) -> Result<Content, Fault> {
        let kind = match self.kind()? {
            Ok(kind) => kind,
            Err(what) => return Ok(Content::LeftOut(what)),
        };
        let (opted_out, opted_out_categories) = (self.is_opted_out()?, self.categories()?);
        if self.lacks_permission()? {
            let id = self.id(self.address(kind.as_deref()).ok().flatten().as_ref())?;
            let device = |id| Device { id, opted_out_categories, unreachable: true, ..Device::default() };
            return Ok(id.map_or(Content::LeftOut(UNREACHABLE), |id| Content::Device(Box::new(device(id)))));
        }
        let unusable = self.unusable();
        let address = if unusable.is_some() { None } else { self.address(kind.as_deref())? };
        // An opt-out must reach the terminal even if its row has lost the address since the last import.
        let is_needed = address.is_some() || opted_out || !opted_out_categories.is_empty();
        let Some(id) = is_needed.then(|| self.id(address.as_ref())).transpose()?.flatten() else {
            return Ok(Content::LeftOut(unusable.unwrap_or("rows without an address")));
        };
        let alias = self.columns.find(Role::User).map(|at| {
            self.name(at, |alias| {
                if alias.is_empty() { Ok(()) } else { check_alias(alias).map_err(|error| error.to_string()) }
            })
        });
        let mut device = Device {
            id,
            alias: alias.transpose()?,
            address,
            opted_out,
            opted_out_categories,
            ..Device::default()
        };
        for (at, (role, name)) in
            self.columns.all.iter().enumerate().filter(|(at, _)| !self.cells[*at].is_empty())
        {
            if let Err(why) = add_value(&mut device, *role, name, &self.cells[at]) {
                faults.push(self.fault(at, why));
            }
        }
        if device.alias.as_ref().is_some_and(|alias| !alias.is_empty()) {
            let tag_lists: HashMap<_, _> =
                device.tags.extract_if(|key, _| !self.columns.is_of_device(key)).collect();
            device.record =
                (!tag_lists.is_empty()).then(|| SetUserRecordRequest { tag_lists, ..Default::default() });
        }
        Ok(Content::Device(Box::new(device)))
    }

    /// Returns the opt-outs of a faulty row, and its [names](Self::names) if it may have others.
    fn only_opt_outs(&self) -> (Content, Vec<String>) {
        let opted_out = !self.lacks_permission().unwrap_or(false)
            && (0..self.columns.all.len()).any(|at| self.opts_out(at).unwrap_or(false));
        let opted_out_categories: Vec<_> =
            self.category_names().filter(|name| check_category(name).is_ok()).collect();
        let has_opt_outs = opted_out || !opted_out_categories.is_empty();
        let is_certain = opted_out || (self.is_opted_out().is_ok() && self.categories().is_ok());
        let address = self.readable_address();
        match self.id(address.as_ref()).ok().flatten() {
            _ if is_certain && !has_opt_outs => (Content::Unreadable, Vec::new()),
            None => (Content::Unreadable, self.names()),
            Some(id) => {
                let device = Device { id, address, opted_out, opted_out_categories, ..Device::default() };
                (Content::Device(Box::new(device)), if is_certain { Vec::new() } else { self.names() })
            }
        }
    }

    /// Returns the id and the token of a faulty row, as far as they can be read.
    fn names(&self) -> Vec<String> {
        let address = self.readable_address();
        let id = self.id(address.as_ref()).ok().flatten();
        // The keys or the kind may be what is faulty.
        let cells = self.columns.all.iter().zip(self.cells);
        let tokens = cells.filter(|((role, _), _)| matches!(role, Role::Token | Role::Address(_)));
        let tokens = tokens.map(|(_, cell)| cell.clone()).chain(address.map(|address| address.token));
        id.into_iter().chain(tokens).collect()
    }

    fn readable_address(&self) -> Option<DeviceAddress> {
        self.address(self.kind().ok()?.ok()?.as_deref()).ok()?
    }

    /// Returns the kind of address that the row names, or as an inner error what is left out.
    fn kind(&self) -> Result<Result<Option<String>, &'static str>, Fault> {
        let Some((at, name)) = self.cell(Role::DeviceType) else {
            // An iPhone may have a token of either service.
            let kind = self.cell(Role::Kind).map(|(_, kind)| kind.to_ascii_lowercase());
            return Ok(Ok(kind.filter(|kind| !["ios", "android", "web", "gcm"].contains(&kind.as_str()))));
        };
        let known =
            DEVICE_TYPES.iter().find(|(names, _)| names.split(' ').any(|it| it.eq_ignore_ascii_case(name)));
        let (_, kind) = known.ok_or_else(|| self.fault(at, "not a device type of OneSignal"))?;
        Ok(kind.map(|kind| Some(kind.to_owned())))
    }

    /// Returns what a row of OneSignal's is, if its address is of no use.
    fn unusable(&self) -> Option<&'static str> {
        let is_firefox = self.cell(Role::Token).is_some_and(|(_, token)| token.starts_with(FIREFOX));
        (self.columns.is_one_signal && is_firefox).then_some("Firefox subscriptions with OneSignal's own key")
    }

    /// Returns whether OneSignal's state is a missing permission or an error, which may pass, and not the user's choice.
    fn lacks_permission(&self) -> Result<bool, Fault> {
        Ok(matches!(self.notification_types()?, Some(0 | -21..=-3 | -29..=-23 | -34..=-32 | -99)))
    }

    fn notification_types(&self) -> Result<Option<i64>, Fault> {
        let parse =
            |(at, cell): (usize, &str)| cell.parse().map_err(|_| self.fault(at, "not a whole number"));
        self.cell(Role::NotificationTypes).map(parse).transpose()
    }

    /// Without a column of ids, every spelling of an address gives the same id.
    fn id(&self, address: Option<&DeviceAddress>) -> Result<Option<String>, Fault> {
        if let Some(at) = self.columns.find(Role::Id) {
            return self
                .name(at, |id| TerminalId::new(id).map(drop).map_err(|error| error.to_string()))
                .map(Some);
        }
        Ok(address.map(|address| {
            let hash = Sha256::digest(&address.token);
            format!("imported-{:032x}", hash[..16].iter().fold(0, |id, byte| id << 8 | u128::from(*byte)))
        }))
    }

    fn address(&self, named: Option<&str>) -> Result<Option<DeviceAddress>, Fault> {
        let mut given = self.columns.all.iter().enumerate().filter(|(at, (role, _))| {
            matches!(role, Role::Token | Role::Address(_)) && !self.cells[*at].is_empty()
        });
        let Some((at, (role, _))) = given.next() else { return Ok(None) };
        if let Some((other, _)) = given.next() {
            return Err(self.fault(other, "the row has two addresses, but a terminal has one: keep one"));
        }
        let text = |role| self.cell(role).map_or("", |(_, cell)| cell).to_owned();
        let (mut token, mut p256dh, mut auth) =
            (self.cells[at].clone(), text(Role::P256dh), text(Role::Auth));
        if token.starts_with('{') {
            let json: Value = serde_json::from_str(&token)
                .map_err(|_| self.fault(at, "not the JSON of a push subscription"))?;
            let member = |path| json.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
            [token, p256dh, auth] = ["/endpoint", "/keys/p256dh", "/keys/auth"].map(member);
        }
        let unknown = "not an FCM token, an APNs token or a Web Push endpoint: if it is one, name the column fcm, apns or endpoint";
        let kind =
            if let Role::Address(kind) = role { Some(*kind) } else { named.or_else(|| kind_by_form(&token)) };
        let kind = match kind.ok_or_else(|| self.fault(at, unknown))? {
            "apns" if self.is_sandbox()? || text(Role::TestType) == "1" => "apns-sandbox",
            "fcm" if is_installation_id(&token) => "fcm-installation",
            "huawei" => {
                token.insert_str(0, "huawei:");
                "webhook"
            }
            other => other,
        };
        if kind == "webpush" && p256dh.is_empty() && self.columns.find(Role::P256dh).is_none() {
            let why = "a Web Push subscription needs its keys: add the columns p256dh and auth, or ask OneSignal's export for \
                       the extra_fields web_p256 and web_auth";
            return Err(self.fault(at, why));
        }
        if kind == "fcm" && token.len() >= 64 && kind_by_form(&token) == Some("apns") {
            return Err(
                self.fault(at, "this is an APNs token, not one of FCM: name the column apns or token")
            );
        }
        if kind == "fcm" && token.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return Err(self.fault(at, "this is a word, not an FCM token: empty the cell"));
        }
        let parsed = wake::address::of_kind(kind, &token, &p256dh, &auth).map_err(|invalid| {
            let roles = [("p256dh", Role::P256dh), ("auth", Role::Auth), ("kind", Role::Kind)];
            let column = roles
                .iter()
                .find(|(field, _)| *field == invalid.field)
                .and_then(|(_, role)| self.columns.find(*role));
            self.fault(column.unwrap_or(at), invalid.why)
        })?;
        Ok(Some(DeviceAddress {
            kind: kind.to_owned(),
            token: parsed.target.as_str().to_owned(),
            p256dh,
            auth,
            native: Sdk::to_proto(Some(self.columns.sdk)),
        }))
    }

    /// Any column that says so opts the device out.
    fn is_opted_out(&self) -> Result<bool, Fault> {
        if self.lacks_permission()? {
            return Ok(false);
        }
        (0..self.columns.all.len()).try_fold(false, |any, at| Ok(self.opts_out(at)? || any))
    }

    fn opts_out(&self, at: usize) -> Result<bool, Fault> {
        let ((role, name), cell) = (&self.columns.all[at], &self.cells[at]);
        let is_one_of = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(cell));
        Ok(match role {
            Role::NotificationTypes => self.notification_types()?.is_some_and(|state| state <= 0),
            Role::OptedOut => !cell.is_empty() && self.flag_at(at)?,
            Role::Subscribed => !self.flag_at(at)?,
            // Some databases write a missing time as zeros.
            Role::OptedOutAt if cell.bytes().all(|byte| b"0-:. ".contains(&byte)) || is_one_of(&["NaT"]) => {
                false
            }
            Role::OptedOutAt => cell.bytes().any(|byte| byte.is_ascii_digit()) || self.flag_at(at)?,
            Role::Tag => is_status(name) && is_one_of(&OPTED_OUT),
            _ => false,
        })
    }

    fn categories(&self) -> Result<Vec<String>, Fault> {
        let Some((at, _)) = self.cell(Role::Categories) else { return Ok(Vec::new()) };
        let checked = self.category_names().map(|name| check_category(&name).map(|()| name));
        checked.collect::<Result<_, _>>().map_err(|why| self.fault(at, why))
    }

    fn category_names(&self) -> impl Iterator<Item = String> {
        let names = self.cell(Role::Categories).into_iter().flat_map(|(_, cell)| cell.split([',', ';']));
        names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_ascii_lowercase)
    }

    /// Reads an id or a user.
    fn name(&self, at: usize, check: impl Fn(&str) -> Result<(), String>) -> Result<String, Fault> {
        let cell = &self.cells[at];
        check(cell).and_then(|()| check_unrounded(cell)).map_err(|why| self.fault(at, why))?;
        if cell.strip_suffix(".0").is_some_and(|digits| digits.parse::<u64>().is_ok()) {
            return Err(self.fault(
                at,
                format!("{cell} is a whole number that was saved as a fraction: save it as text"),
            ));
        }
        Ok(cell.clone())
    }

    fn is_sandbox(&self) -> Result<bool, Fault> {
        let Some((at, cell)) = self.cell(Role::Sandbox) else { return Ok(false) };
        match cell.to_ascii_lowercase().as_str() {
            "sandbox" | "development" | "dev" => Ok(true),
            "production" | "prod" => Ok(false),
            _ => self.flag_at(at),
        }
    }

    fn flag_at(&self, at: usize) -> Result<bool, Fault> {
        let cell = self.cells[at].to_lowercase();
        let value = FLAGS.iter().find(|(_, words)| words.split(' ').any(|word| word == cell));
        value.map(|(value, _)| *value).ok_or_else(|| self.fault(at, "must be true or false"))
    }

    /// Returns a cell that is not empty, and its position.
    fn cell(&self, role: Role) -> Option<(usize, &'a str)> {
        self.columns.find(role).map(|at| (at, self.cells[at].as_str())).filter(|(_, cell)| !cell.is_empty())
    }

    fn fault(&self, at: usize, why: impl Into<String>) -> Fault {
        Fault { column: Some((at + 1, self.columns.all[at].1.clone())), why: why.into() }
    }
}

/// A Firebase installation id is 22 characters of base64url, and its first four bits are 0111.
fn is_installation_id(token: &str) -> bool {
    token.len() == 22
        && token.starts_with(['c', 'd', 'e', 'f'])
        && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// The forms do not overlap: only an FCM token has a colon, and only an APNs token is long and hexadecimal.
fn kind_by_form(token: &str) -> Option<&'static str> {
    if token.starts_with("https://") {
        Some("webpush")
    } else if is_installation_id(token) {
        Some("fcm")
    } else if token.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Some("apns")
    } else {
        (token.len() >= 100 && (token.contains(':') || token.starts_with("APA91"))).then_some("fcm")
    }
}

/// Adds a cell that the device can do without.
fn add_value(device: &mut Device, role: Role, name: &str, cell: &str) -> Result<(), String> {
    let quoted = |invalid: Invalid| format!("{:?} is {invalid}", &cell[..cell.floor_char_boundary(40)]);
    match role {
        Role::Language => device.language = Some(profile::parse_language(cell).map_err(quoted)?),
        Role::TimeZone => device.time_zone = Some(profile::parse_time_zone(cell).map_err(quoted)?),
        Role::QuietHours => {
            device.quiet_hours = Some(profile::parse_quiet_hours(cell).map_err(quoted)?.to_string())
        }
        Role::Tag if looks_like(name, cell) == Some(Role::Token) => {
            return Err("this looks like an address or a key, and every reader sees tags: rename the column, or pass \
                        --ignore-columns"
                .to_owned());
        }
        Role::Tag => check_unrounded(cell).and_then(|()| add_tag(device, name, cell))?,
        Role::Tags => {
            let tags: Map<_, _> = serde_json::from_str(cell).map_err(|_| "must be a JSON object of tags")?;
            // A faulty tag does not cost the others.
            let results: Vec<_> = tags.iter().map(|(key, value)| add_json_tag(device, key, value)).collect();
            results.into_iter().collect::<Result<(), _>>()?;
        }
        _ => {}
    }
    Ok(())
}

fn add_json_tag(device: &mut Device, key: &str, value: &Value) -> Result<(), String> {
    match value {
        Value::Null => Ok(()),
        Value::String(text) if text.is_empty() => Ok(()),
        Value::String(text) => add_tag(device, key, text),
        Value::Bool(_) | Value::Number(_) => add_tag(device, key, &value.to_string()),
        Value::Array(items) => items.iter().try_for_each(|item| add_json_tag(device, key, item)),
        Value::Object(_) => Err(format!(
            "the tag {:?} is an object: give it a text or a number",
            &key[..key.floor_char_boundary(40)]
        )),
    }
}

pub(super) fn add_tag(device: &mut Device, key: &str, value: &str) -> Result<(), String> {
    let checked = check_tag_key(key).and_then(|()| check_tag_value(value));
    checked.map_err(|error| format!("the tag {:?}: {error}", &key[..key.floor_char_boundary(40)]))?;
    if device.tags.values().map(|list| list.values.len()).sum::<usize>() == TAGS_MAX {
        return Err(format!("a terminal has at most {TAGS_MAX} tags"));
    }
    device.tags.entry(key.to_owned()).or_default().values.push(value.to_owned());
    Ok(())
}

pub(super) fn check_category(name: &str) -> Result<(), String> {
    let is_valid = (1..=CATEGORY_LEN_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    is_valid.then_some(()).ok_or_else(|| {
        format!("a category has 1 to {CATEGORY_LEN_MAX} characters from a-z, 0-9, '-', '_' and '.'")
    })
}

fn check_unrounded(cell: &str) -> Result<(), String> {
    match cell.contains('+')
        && cell.replace(',', ".").parse::<f64>().is_ok_and(|number| number >= 1e10)
        && cell.contains(['E', 'e'])
    {
        true => {
            Err(format!("{cell} is a long number that a spreadsheet has rounded: format its column as text"))
        }
        false => Ok(()),
    }
}
