//! Tests that push options mean what users of other push services expect.

use harness::eventually;

use super::*;

#[test]
fn a_time_to_live_of_0_is_now_or_never() {
    let app = new_app();
    let (mut here, away) = (dev().connect(1, &app.login("here")), app.login("away"));
    for to in ["all", "terminal:here,away"] {
        let push = &app.json(&format!("push --to {to} --topic a --payload now --ttl 0s"))["push"];
        assert_eq!(app.json(&format!("status {push}"))["dropped_by_reason"]["offline"], 1);
        assert_eq!(
            app.json(&format!("explain {push} away"))["words"],
            "the terminal was not connected, and the push had now_or_never"
        );
        assert_eq!(here.take().text(), "now");
        eventually("it is delivered", || app.json(&format!("status {push}"))["delivered"] == 1);
    }
    app.json("push --to all --topic a --payload later");
    assert_eq!(dev().connect(1, &away).take().text(), "later");
    app.refuses("push --to all --topic a --ttl 0s --over 1m", "FIELDS_CONFLICT");
}

#[test]
fn a_stage_counts_those_who_could_have_got_it_unless_told_otherwise() {
    let app = new_app();
    let list: String = (0..40).map(|n| format!("phone-{n}\n")).collect();
    in_file(list, |path| app.json(&format!("terminal register --from-file {path}")));
    let early = app.json("push --dry-run --to sample:0-50% --topic a");
    let mut phone = dev().connect(1, &app.login(early["sample"][0].as_str().unwrap()));
    for (more, acknowledges, end) in
        [("", true, "released"), (" --count-offline", true, "halted"), ("", false, "halted")]
    {
        let push =
            &app.json(&format!("push --to all --topic a --stages 50%/3s/90%,100% --halt{more}"))["push"];
        let message = phone.message();
        if acknowledges {
            phone.acknowledge(&message);
        }
        let phase = || app.json(&format!("status {push}"))["release"]["phase"].clone();
        eventually("the stage is looked at", || phase() != "waiting-for-time");
        assert_eq!(phase(), end, "{more}");
    }
}
