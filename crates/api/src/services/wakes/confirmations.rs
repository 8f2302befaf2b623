//! `Wakes/Confirm`: records what the vendors behind an app's webhook have delivered.

use cluster_proto::{AppId, Feature, PushId, TerminalId, wake::WakeChange};
use raft_store::CommandBody;
use tables::Applied;
use tonic::Status;

use crate::{
    reason::Reason,
    services::{
        Services,
        validate::{too_much, wrong},
    },
    status,
};

const KEYS_MAX: usize = 1_000;
/// Each may read the rows of another push.
const KEYS_PER_COMMAND: usize = 250;

impl Services {
    /// Returns how many of the keys name a message that was posted.
    pub(super) async fn confirm_wakes(&self, app: AppId, keys: &[String]) -> Result<u64, Status> {
        if keys.len() > KEYS_MAX {
            return Err(too_much("keys", keys.len(), KEYS_MAX, "keys"));
        }
        self.require(Feature::NativeWakes)?;
        let read = |(at, key): (usize, &String)| {
            let why = "expected PUSH/TERMINAL: pass the key that the webhook got";
            parse(key).ok_or_else(|| wrong(Reason::FieldInvalid, &format!("keys[{at}]"), why))
        };
        let named = keys.iter().enumerate().map(read).collect::<Result<Vec<_>, _>>()?;
        self.linearize().await?;
        let wakes: Vec<_> = self
            .read_long(move |tables| {
                named.iter().filter_map(|(push, id)| Some((*push, tables.terminal_no(app, id)?))).collect()
            })
            .await?;
        let mut sum = 0;
        for some in wakes.chunks(KEYS_PER_COMMAND) {
            match self.propose(CommandBody::Wake(WakeChange::Confirm(app, some.to_vec()))).await? {
                Applied::Reported { known } => sum += known,
                other => return Err(status::unexpected(&other)),
            }
        }
        Ok(sum)
    }
}

fn parse(key: &str) -> Option<(PushId, TerminalId)> {
    let (push, terminal) = key.split_once('/')?;
    Some((PushId(push.parse().ok()?), TerminalId::new(terminal).ok()?))
}
