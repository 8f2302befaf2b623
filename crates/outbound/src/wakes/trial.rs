//! Sends one wake outside the schedule.

use std::sync::Arc;

use cluster_proto::{AppId, TerminalNo, wake::AddressRow};
use tables::Tables;
use wake::{Account, Content, Response, Verdict, schedule::LOST};

use super::{
    Wakes,
    attempts::{self, Attempt, Setting},
};

impl Wakes {
    /// Makes one attempt, and records its result in the account's health. A success ends the destination's pause.
    pub async fn test(
        &self,
        tables: &Tables,
        (app, account): (AppId, Account),
        (no, address): (TerminalNo, AddressRow),
        content: Content,
    ) -> Response {
        let target = address.address.target.clone();
        let unix_ms = content.envelope.time_ms;
        let response = match account.receiver().cloned().zip(target.channel()) {
            None => account.send(&address, &content, unix_ms).await,
            Some((receiver, (name, _))) => {
                let setting =
                    Setting { tables: tables.clone(), webhooks: Arc::clone(&self.webhooks), app, unix_ms };
                let attempt =
                    Attempt { key: (), account: Ok(account), no, address, content: Arc::new(content) };
                let ended = attempts::post(setting, receiver, name.to_owned(), vec![attempt]).await.pop();
                ended.map_or_else(|| LOST.because("the attempt has no result"), |((), response)| response)
            }
        };
        let destination = wake::destination(&target);
        let is_paused = tables.wake_settings(app).pauses.iter().any(|pause| pause.destination == destination);
        if is_paused && response.verdict == Verdict::Accepted {
            self.recovered.lock().insert((app, destination));
        }
        self.observe(app, target.service(), response.clone());
        response
    }

    /// Returns the paused destinations of an app that have accepted a test since the last call.
    pub(super) fn take_recovered(&self, app: AppId) -> Vec<String> {
        self.recovered
            .lock()
            .extract_if(.., |(of, _)| *of == app)
            .map(|(_, destination)| destination)
            .collect()
    }
}
