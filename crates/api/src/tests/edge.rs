//! A stub edge (node 3) that does just enough for the leader to consider terminals connected. Its terminals never pull
//! their pending pushes.

use std::time::Duration;

use cluster_proto::{
    AppId, Epoch, Incarnation, NodeId, TerminalId,
    link::{
        Bind, EdgeControl, Hello, LeaderControl, SessionReplyBody, SessionRequest, SessionRequestBody,
        Unbind, WillFate,
    },
};
use net::{
    Identity, Roles,
    link::{FromLeader, LinkStreams},
};
use tokio::sync::mpsc;

use super::{Member, eventually, in_time, member::addresses};

const NODE: NodeId = NodeId(3);
const HEARTBEAT: Duration = Duration::from_millis(100);

pub(super) struct Edge {
    leader: Member,
    requests: mpsc::UnboundedSender<SessionRequest>,
    bound: mpsc::UnboundedReceiver<Epoch>,
    connections: u64,
}

impl Edge {
    /// The link stays as long as its leader leads.
    pub(super) async fn link(leader: &Member) -> Self {
        let (binds, bound) = mpsc::unbounded_channel();
        let requests = {
            // On one thread with the leader, it cannot fall silent while that one runs.
            let _beside = leader.runtime().enter();
            let link =
                control::local_links(leader.control.clone(), Identity { node: NODE, roles: Roles::EDGE })();
            let requests = link.session.clone();
            tokio::spawn(keep(link, binds));
            requests
        };
        eventually(async || leader.control.edge_infos().await.iter().any(|edge| edge.linked)).await;
        Self { leader: leader.clone(), requests, bound, connections: 0 }
    }

    /// A terminal connects, with a session that outlives its connection. The answer would end that connection.
    pub(super) async fn connect(&mut self, app: AppId, id: &str) -> Unbind {
        self.connections += 1;
        let (terminal, bind_no, session_expiry_s) =
            (TerminalId::new(id).expect("an id"), self.connections, 86_400);
        let no = self.leader.group().tables().terminal_no(app, &terminal);
        self.ask(SessionRequestBody::Bind(Bind {
            app,
            terminal: terminal.clone(),
            no,
            credential_issued_at: no.map_or(0, |_| super::now_s()),
            clean_start: false,
            session_expiry_s,
            bind_no,
            after_receipts: 0,
            will: None,
        }));
        let epoch = in_time(self.bound.recv()).await.expect("bound");
        Unbind {
            app,
            terminal,
            epoch,
            bind_no,
            session_expiry_s,
            will: WillFate::Discard,
            unacknowledged: None,
        }
    }

    /// A terminal of the default app connects and leaves.
    pub(super) async fn visit(&mut self, id: &str) {
        let (leave, tables) = (self.connect(AppId::DEFAULT, id).await, self.leader.group().tables());
        let no = tables.terminal_no(leave.app, &leave.terminal).expect("a number");
        self.ask(SessionRequestBody::Unbind(leave));
        eventually(async || tables.session(no).is_some_and(|session| session.detached_at_ms.is_some())).await;
    }

    fn ask(&self, body: SessionRequestBody) {
        self.requests.send(SessionRequest { request: self.connections, body }).expect("linked");
    }
}

async fn keep(mut link: LinkStreams, binds: mpsc::UnboundedSender<Epoch>) -> anyhow::Result<()> {
    link.control.send(EdgeControl::Hello(Hello {
        edge: NODE,
        incarnation: Incarnation(1),
        addresses: addresses(NODE),
    }))?;
    let mut beat = tokio::time::interval(HEARTBEAT);
    loop {
        tokio::select! {
            _ = beat.tick() => link.control.send(EdgeControl::Heartbeat { nonce: 0, stats: Default::default() })?,
            Some(frame) = link.heard.recv() => if let FromLeader::Control(LeaderControl::Welcome(_) | LeaderControl::WelcomeBack(_)) = frame {
                link.control.send(EdgeControl::ResumeDone)?;
            },
            Some(FromLeader::Session(reply)) = link.frames.recv() => if let SessionReplyBody::Bound(bound) | SessionReplyBody::Rebound(bound, _) = reply.body {
                binds.send(bound.epoch)?;
            },
        }
    }
}
