//! Generates commands about events, including connects and disconnects that contradict each other.

use cluster_proto::{
    AppId, Audience, Epoch, PushKind,
    command::{CommandBody, EventChange},
    event::{Arrival, Choice, End, Witnessed},
};

use super::{id, message, store::accept};

/// Returns a command about events. Successive values of `turn` cycle through the kinds.
pub(super) fn change(turn: u64, at_ms: u64) -> CommandBody {
    let (app, round) = (AppId::DEFAULT, turn / 8);
    let (terminal, epoch) = (id(1 + (round % 3) as u32), Epoch { term: 1, counter: round % 5 });
    let arrival = Arrival { address: ([127, 0, 0, 1], 1).into(), protocol_level: 5, session_present: false };
    let (message, end) = (message(PushKind::Topic, "a", None), End { reason: "kicked".to_owned(), code: 0 });
    CommandBody::Events(match turn % 8 {
        0 => EventChange::Choose(app, Choice { connections: round % 2 == 0, filters: Vec::new() }),
        1 | 4 => EventChange::Record(terminal, Witnessed::Connected { app, epoch, arrival }),
        2 => EventChange::Record(terminal, Witnessed::Published(message)),
        3 => EventChange::Publish(terminal, Box::new(accept(message, Audience::Topic))),
        5 => EventChange::Record(terminal, Witnessed::Disconnected { app, epoch: Some(epoch), end }),
        6 => EventChange::EndLost { limit: 2 },
        _ => EventChange::Purge { before_ms: at_ms.saturating_sub(5_000), bytes_max: 300, limit: 3 },
    })
}
