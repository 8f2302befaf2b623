//! Sends the wakes that the leader assigns to this node.

use std::sync::Arc;

use bytes::Bytes;
use cluster_proto::{
    NodeId,
    codec::{decode_value, encode_value},
    wake::{AssignedWake, WakeReply, WakeRequest},
};
use control::{ControlHandle, machine::Assignments};
use tokio::runtime::Handle;
use wake::Content;

use super::{
    Wakes,
    attempts::{Attempt, Attempts, Setting},
};

#[derive(Default)]
pub(super) struct Follower(Assignments<Attempts<u64>>);

impl Follower {
    /// Abandons the attempts of a lost leader and of deleted apps.
    pub(super) fn follow(&mut self, control: &ControlHandle) {
        let tables = control.group().tables();
        self.0.follow(*control.leadership().borrow());
        self.0.retain(|app| tables.has_app(app));
    }

    /// Starts the attempts of a request, and returns the reply. After an error, none is started.
    pub(super) fn serve(
        &mut self,
        (control, wakes): (&ControlHandle, &Wakes),
        threads: &Handle,
        from: NodeId,
        body: &[u8],
    ) -> Result<Bytes, String> {
        let request: WakeRequest = decode_value(body).map_err(|error| error.to_string())?;
        let group = control.group();
        self.0.follow(*control.leadership().borrow());
        let attempts = self.0.accept(from, &request, group.now_ms())?;
        let reply = encode_value(&WakeReply { results: attempts.take_responses() })
            .map_err(|error| error.to_string())?;
        let WakeRequest { app, unix_ms, pushes, .. } = request;
        if !pushes.is_empty() {
            wakes.follow_options();
            let settings = &group.tables().wake_settings(app);
            let all = pushes.into_iter().flat_map(|(content, assigned)| {
                let content = Arc::new(Content::from(content));
                assigned.into_iter().map(move |AssignedWake { number, account, no, address }| {
                    let account = wakes.account_at(app, settings, address.address.target.service(), account);
                    Attempt { key: number, account, no, address, content: Arc::clone(&content) }
                })
            });
            let setting =
                Setting { tables: group.tables(), webhooks: Arc::clone(&wakes.webhooks), app, unix_ms };
            attempts.start(threads, all, &setting);
        }
        Ok(reply.into())
    }
}
