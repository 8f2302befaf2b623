//! Reads small files of each format.

use serde_json::{Value, json};

use super::*;

const P256DH: &str =
    "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4";
const AUTH: &str = "BTBZMqHH6r4Tts7J_aSIgg";
const ONE_SIGNAL: &str = "id,identifier,language,timezone,device_type,tags,invalid_identifier,external_user_id,timezone_id,\
                          notification_types,web_auth,web_p256";

fn apns() -> String {
    "ab".repeat(32)
}

fn fcm() -> String {
    format!("install:APA91b{}", "x".repeat(134))
}

/// Returns each row as JSON, or as the name of what is left out, or as its faults.
fn read(text: &str) -> Result<Vec<Value>, String> {
    let devices = Devices::open(text.as_bytes(), &Options::default())?.ok_or("no devices")?;
    let show = |Row { line, content, faults, .. }| match content {
        _ if !faults.is_empty() => {
            faults.iter().map(|fault| format!("line {line}{fault}")).collect::<Vec<_>>().join("; ").into()
        }
        Content::Device(device) if device.unreachable => json!({ "unreachable": device.id }),
        Content::Device(device) => json!(DeviceRecord::from(*device)),
        Content::LeftOut(what) => what.into(),
        Content::Unreadable => panic!("a row without a fault is readable"),
    };
    devices.map(|row| row.map(show)).collect()
}

#[test]
fn an_export_of_one_signal_gives_users_tags_profiles_addresses_and_opt_outs() {
    let (apns, fcm) = (apns(), fcm());
    let rows = read(&format!(
        "{ONE_SIGNAL}\n\
         p1,{apns},fr,3600,0,\"{{\"\"club\"\":\"\"gold\"\",\"\"level\"\":4,\"\"old\"\":null}}\",f,u-1,Europe/Paris,31,,\n\
         p2,{fcm},zh-Hans,0,1,{{}},f,,,-2,,\n\
         p3,https://push.example/a,en,0,5,,f,,,1,{AUTH},{P256DH}\n\
         p4,,en,0,1,,t,,,,,\n\
         p5,,en,0,1,,f,,,1,,\n\
         p6,a@example.com,en,0,11,,f,,,1,,\n\
         p7,token,en,0,HuaweiPush,,f,,,1,,"
    ))
    .unwrap();
    let first = json!({
        "id": "p1", "alias": "u-1", "user": { "tags": { "club": ["gold"], "level": ["4"] } }, "language": "fr",
        "time_zone": "Europe/Paris", "address": { "kind": "apns", "token": apns, "native": "onesignal" }, "opted_out": false,
    });
    assert_eq!(rows[0], first);
    assert_eq!([&rows[1]["opted_out"], &rows[1]["address"]["kind"]], [&json!(true), &json!("fcm")]);
    assert_eq!([&rows[2]["address"]["kind"], &rows[2]["address"]["auth"]], ["webpush", AUTH]);
    assert_eq!([&rows[3]["opted_out"], &rows[3]["address"]], [&json!(true), &Value::Null]);
    assert_eq!(rows[4..6], ["rows without an address", "mail addresses and phone numbers"]);
    assert_eq!(rows[6]["address"]["token"], "huawei:token");
}

#[test]
fn only_a_users_choice_is_an_opt_out_of_one_signal() {
    let row = |invalid, state| {
        read(&format!("{ONE_SIGNAL}\np,{},en,0,0,,{invalid},,,{state},,", apns())).unwrap().remove(0)
    };
    for state in ["-2", "-22", "-31", "-2.0", "1", ""] {
        assert_eq!(row("t", state)["opted_out"], true, "{state}");
    }
    for state in ["0", "-9", "-10", "-18", "-34", "-99"] {
        assert_eq!(row("t", state), json!({ "unreachable": "p" }), "{state}");
    }
    let firefox =
        format!("p,https://updates.push.services.mozilla.com/wpush/v2/a,en,0,8,,f,,,1,{AUTH},{P256DH}");
    assert_eq!(
        read(&format!("{ONE_SIGNAL}\n{firefox}")).unwrap(),
        ["Firefox subscriptions with OneSignal's own key"]
    );
}

#[test]
fn a_faulty_row_keeps_its_opt_outs() {
    let apns = apns();
    for row in [
        "a,bad,ann,true,",
        "a,bad,ann,false,news",
        "a,,ann,false,news; Weekly News",
        &format!("a,{apns},ann,maybe,news"),
        &format!("a,{apns},1001.0,true,"),
    ] {
        let text = format!("id,apns,user,opted_out,opted_out_categories\n{row}");
        let row =
            Devices::open(text.as_bytes(), &Options::default()).unwrap().unwrap().next().unwrap().unwrap();
        let Content::Device(device) = row.content else { panic!("{text}") };
        assert!(row.faults.len() == 1 && (device.opted_out || device.opted_out_categories == ["news"]));
    }
}

#[test]
fn a_row_is_no_wider_than_its_header_even_if_its_last_cell_is_empty() {
    let row = |header: &str, cells: &str| read(&format!("{header}\n{},{cells}", apns())).unwrap().remove(0);
    let shifted = row("apns,name,status,note", "Doe,Jo,unsubscribed,");
    assert!(shifted.as_str().unwrap().contains("the row has 5 cells"), "{shifted}");
    assert_eq!(row("apns,status,,", "unsubscribed,,")["opted_out"], true);
}

#[test]
fn a_tag_belongs_to_the_rows_user_unless_it_describes_the_device() {
    let rows =
        read(&format!("apns,user,plan,OS,device_name\n{0},ann,gold,ios,A\n{0},,gold,,", apns())).unwrap();
    assert_eq!(rows[0]["user"], json!({ "tags": { "plan": ["gold"] } }));
    assert_eq!(rows[0]["tags"], json!({ "OS": ["ios"], "device_name": ["A"] }));
    assert_eq!([&rows[1]["user"], &rows[1]["tags"]], [&Value::Null, &json!({ "plan": ["gold"] })]);
}

#[test]
fn the_tables_of_common_back_ends_are_read_as_they_are_meant() {
    let (apns, upper) = (apns(), apns().to_uppercase());
    let meant = json!({
        "id": "1", "alias": "", "address": { "kind": "apns", "token": apns, "native": "platform" }, "opted_out": true,
    });
    for text in [
        format!("id,device_id,registration_id,active,user_id,name\n1,x,{apns},False,NULL,\\N"),
        format!("id,Token,Unsubscribed?,user\n1,{apns},yes,"),
        format!("id,token,is_enabled,user\n1,{apns},false,"),
        format!(",id,token,service,push_enabled,user,language\n0,1,{upper},ios,no,None,nan"),
        format!(
            "Devices of May,,\nid,apns,unsubscribed_at,user,environment\n1,{apns},2026-05-01,,production"
        ),
    ] {
        assert_eq!(read(&text).expect(&text), std::slice::from_ref(&meant), "{text}");
    }
    for never in ["0", "0000-00-00 00:00:00", "NaT", "false"] {
        assert_eq!(
            read(&format!("Devices\napns,deleted_at\n{apns},{never}")).unwrap()[0]["opted_out"],
            false
        );
    }
    let ids = read(&format!("token\n{apns}\n{upper}")).unwrap();
    assert_eq!(ids[0]["id"], ids[1]["id"]);
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let fcm = fcm();
    let meant = read(&format!(
        "id,user_id,fcm_token,time_zone,subscribed,room\na,Ann,{fcm},UTC,false,\"Hall, east\""
    ))
    .unwrap();
    assert_eq!(
        [&meant[0]["opted_out"], &meant[0]["user"]["tags"]["room"][0]],
        [&json!(true), &json!("Hall, east")]
    );
    for text in [
        format!(
            "\u{feff}sep=;\r\nID;User ID;FCM Token;Time Zone;Subscribed;room;\r\n;;;;;;\r\na;Ann;{fcm};UTC;FALSE;Hall, east;\r\n"
        ),
        format!(
            "room\ttoken\tid\ttz\tuser\topted_out\nroom\ttoken\tid\ttz\tuser\topted_out\nHall, east\t{fcm}\t a\tUTC\tAnn\t1"
        ),
        format!("id;user;fcm;tz;subscribed;room\na;Ann;{fcm};UTC;FALSCH;Hall, east"),
        meant[0].to_string(),
        format!("[\n{:#}\n]", meant[0]),
    ] {
        assert_eq!(read(&text).expect(&text), meant, "{text}");
    }
}

#[test]
fn a_table_of_tokens_needs_neither_ids_nor_kinds() {
    let subscription =
        json!({ "endpoint": "https://push.example/a", "keys": { "p256dh": P256DH, "auth": AUTH } });
    let text =
        format!("token\n{}\n{}\n\"{}\"\n{0}", apns(), fcm(), subscription.to_string().replace('"', "\"\""));
    let rows = read(&text).unwrap();
    assert_eq!(
        rows.iter().map(|row| &row["address"]["kind"]).collect::<Vec<_>>(),
        ["apns", "fcm", "webpush", "apns"]
    );
    assert!(rows[0]["id"] == rows[3]["id"] && rows[0]["id"] != rows[1]["id"]);
}

#[test]
fn an_installation_id_may_stand_where_an_fcm_token_does() {
    let id = "eKqWzTnBvYxLmPaRsDuHgC";
    for text in
        [format!("{ONE_SIGNAL}\np,{id},en,0,1,,f,,,1,,"), format!("fcm\n{id}"), format!("token\n{id}")]
    {
        assert_eq!(read(&text).unwrap()[0]["address"]["kind"], "fcm-installation", "{text}");
    }
}

#[test]
fn a_fault_names_its_line_and_column_but_no_address() {
    let (apns, fcm) = (apns(), fcm());
    for (text, said) in [
        (format!("id,apns\n\na,{apns}x"), "line 3, column 2 (apns): an APNs device token"),
        ("token\nExponentPushToken[abc]".to_owned(), "line 2, column 1 (token): not an FCM token"),
        (format!("fcm,apns\n{fcm},{apns}"), "line 2, column 2 (apns): the row has two addresses"),
        (format!("id,apns,tz\na,{apns},3600"), "line 2, column 3 (tz): \"3600\" is not a known time zone"),
        (
            format!("id,apns,unsubscribed\na,{apns},maybe"),
            "line 2, column 3 (unsubscribed): must be true or false",
        ),
        (
            format!("id,apns,user\na,{apns},4.91701E+11"),
            "line 2, column 3 (user): 4.91701E+11 is a long number",
        ),
        (
            format!("fcm,user\n{fcm},1.2345678901234568e+17"),
            "line 2, column 2 (user): 1.2345678901234568e+17 is a long",
        ),
        (format!("fcm\n{apns}"), "line 2, column 1 (fcm): this is an APNs token"),
        ("fcm\nBLACKLISTED".to_owned(), "line 2, column 1 (fcm): this is a word"),
        (format!("fcm,subscribed\n{fcm},"), "line 2, column 2 (subscribed): must be true or false"),
        (format!("id,apns\n,{apns}"), "line 2, column 1 (id): "),
        (
            format!("id,apns,old_token\na,{apns},{fcm}"),
            "line 2, column 3 (old_token): this looks like an address",
        ),
        (format!("id,apns,tags\na,{apns},os=ios"), "line 2, column 3 (tags): must be a JSON object"),
        (format!("id,apns,room\na,{apns}"), "line 2, column 3 (room): the row has 2 cells, but"),
        (format!("id,apns\na,{apns},b"), "line 2, column 3 (not in the header): the row has 3 cells"),
        (
            "endpoint\nhttps://push.example/a".to_owned(),
            "line 2, column 1 (endpoint): a Web Push subscription needs",
        ),
        (format!("endpoint,p256dh,auth\nhttps://push.example/a,{P256DH},x"), "line 2, column 3 (auth): "),
        (format!("{ONE_SIGNAL}\np,{apns},en,0,99,,f,,,,,"), "line 2, column 5 (device_type): "),
        (r#"{"id": "a", "address": {"kind": "apns", "token": "x"}}"#.to_owned(), "line 1: address.token: "),
    ] {
        let fault = read(&text).expect(&text).remove(0);
        let fault = fault.as_str().expect(&text);
        assert!(fault.starts_with(said) && !fault.contains(&apns) && !fault.contains(&fcm), "{fault}");
    }
}

#[test]
fn a_file_that_cannot_be_understood_is_refused_and_other_files_are_not_claimed() {
    for (text, said) in [
        ("id,user,alias,fcm", "line 1: the columns \"user\" and \"alias\" mean the same"),
        ("id,identifier,device_type", "line 1: the export does not say who has unsubscribed"),
        ("id,fcm\na,\"b\nc", "line 2: a quote is not closed in column 2"),
        ("user_id,password,token", "no devices"),
        ("topic read a/#", "no devices"),
        ("# ACL\n# clients: dashboard, webhook, sensors\nuser alice", "no devices"),
        (r#"{"user_id": "a", "password": "b"}"#, "no devices"),
        ("", "no devices"),
    ] {
        let why = read(text).expect_err(text);
        assert!(why.starts_with(said), "{why}");
    }
}

#[test]
fn a_tag_is_recognised_as_a_token_a_language_or_a_zone() {
    for (key, value, role) in [
        ("identifier", apns().as_str(), Some(Role::Token)),
        ("x", &fcm(), Some(Role::Token)),
        ("web_auth", AUTH, Some(Role::Token)),
        ("lang", "de", Some(Role::Language)),
        ("tz", "UTC", Some(Role::TimeZone)),
        ("place", "Europe/Berlin", Some(Role::TimeZone)),
        ("push_id", &apns(), Some(Role::Token)),
        ("old_tokens", &json!([fcm()]).to_string(), Some(Role::Token)),
        ("url", "https://a.notify.windows.com/w/", Some(Role::Token)),
        ("preferred_language", "de", Some(Role::Language)),
        ("user_tz", "UTC", Some(Role::TimeZone)),
        ("zone", "a", None),
        ("subscription", "gold", None),
        ("firmware", &apns(), None),
    ] {
        assert_eq!(looks_like(key, value), role, "{key}");
    }
}
