//! Generates the commands for fallbacks, cycling through their kinds.

use cluster_proto::{
    AppId, Audience, PushKind,
    command::{AcceptOption, CommandBody, Webhook},
    enough::Enough,
    fallback::{FallbackChange, FallbackOptions, Unless},
};

use super::{
    message,
    store::{accept, terminals},
};

pub fn set_webhook(app: AppId) -> CommandBody {
    let webhook = Webhook {
        url: "https://sms.example".to_owned(),
        secret: vec![1].into(),
        expand: false,
        kinds: Vec::new(),
    };
    CommandBody::Fallback(FallbackChange::SetWebhook(app, webhook))
}

pub fn change(turn: u64, now_ms: u64) -> CommandBody {
    let round = turn / 16;
    match turn % 16 {
        0 => set_webhook(AppId::DEFAULT),
        1 | 2 => {
            let audience =
                if turn.is_multiple_of(3) { Audience::Known(terminals(0..6)) } else { Audience::All };
            let mut push = accept(message(PushKind::Identity, "a", None), audience);
            push.options.collapse_key = round.is_multiple_of(2).then(|| "fallback".to_owned());
            let unless = if round.is_multiple_of(5) { Unless::Opened } else { Unless::Delivered };
            let options = FallbackOptions { after_ms: 5, unless };
            let mut options = vec![AcceptOption::Fallback(options)];
            options.extend((turn % 16 == 2).then_some(AcceptOption::Enough(Enough::Delivered)));
            CommandBody::accept_push(push, options)
        }
        15 => CommandBody::Fallback(FallbackChange::RemoveWebhook(AppId::DEFAULT)),
        _ => hand_over(now_ms),
    }
}

pub(super) fn hand_over(now_ms: u64) -> CommandBody {
    CommandBody::Fallback(FallbackChange::HandOver {
        due_before_ms: now_ms,
        limit: 50,
        local_minutes: [("UTC".to_owned(), (now_ms / 60_000 % 1_440) as u16)].into(),
    })
}
