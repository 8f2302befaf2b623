//! Routes the frames that edges send.

use cluster_proto::link::{
    EdgeControl, Publish, RefuseReason, SessionReply, SessionReplyBody, SessionRequest, SessionRequestBody,
};
use tokio::sync::oneshot;

use super::{
    Leader, LinkId, admission,
    edges::Edge,
    outages,
    pull::{self, Pull},
    resume::Restoring,
};

impl Leader {
    pub(super) fn control(&mut self, link: LinkId, frame: EdgeControl) {
        let cx = &mut self.cx;
        let edges = &mut self.roster.edges;
        let Some(node) = edges.heard(cx, link, &frame) else { return };
        match frame {
            // `Hello` is handled when the link opens.
            EdgeControl::Hello(_) => {}
            // The actor handles this frame, because it decides when proposals enter the log.
            EdgeControl::AwaitReceipts(_) => {}
            // The link passes this to `crate::ReportedSettings` instead.
            EdgeControl::Settings(_) => {}
            EdgeControl::Version(_)
            | EdgeControl::Bindings(_)
            | EdgeControl::InFlight(_)
            | EdgeControl::LastPublish(_)
            | EdgeControl::SharedInFlight(_)
            | EdgeControl::AssignedInFlight(_) => edges.note(node, frame),
            EdgeControl::Listeners(_)
            | EdgeControl::Served(_)
            | EdgeControl::PublicTls(_)
            | EdgeControl::Draining
            | EdgeControl::Intake(_) => {
                edges.note(node, frame);
                self.drains.follow(cx, edges);
                self.cluster.tell_peers(&mut cx.out, edges);
                let just_left = self.roster.take_just_left(node);
                outages::record_lost(cx, &mut self.roster.edges, just_left);
            }
            EdgeControl::Bridges(states) => self.bridges.reported(node, states),
            EdgeControl::BridgeReports(reports) => self.bridges.record(cx, reports),
            EdgeControl::Credits(credits) => self.shares.credit(&self.roster, link, &credits),
            EdgeControl::Connections(report) => self.unrecorded.reported(cx, report),
            EdgeControl::Filters(_) if edges.get(node).is_some_and(Edge::is_resuming) => {
                edges.note(node, frame)
            }
            EdgeControl::Filters(delta) => self.relay.update(cx, edges, node, delta),
            EdgeControl::ResumeDone => {
                let Some(resume) = edges.resume_done(node) else { return cx.out.close(link) };
                self.roster.begin_confirming(node);
                self.restoring.insert(link, Restoring::new(node, link, resume));
            }
            EdgeControl::Heartbeat { nonce, stats } => {
                self.cluster.heartbeat(cx, edges, (node, link), nonce, stats)
            }
            EdgeControl::Unbound { epoch, receipts_seq, unacknowledged } => {
                if let Some(key) = self.binds.unbound(self.cx.now, node, epoch, receipts_seq, unacknowledged)
                {
                    self.binder().advance(&key);
                }
            }
        }
    }

    pub(super) fn session(&mut self, link: LinkId, SessionRequest { request, body }: SessionRequest) {
        let Self { cx, roster, lanes, binds, .. } = self;
        match body {
            SessionRequestBody::Bind(bind) => {
                self.proven.note(cx, &bind);
                self.binder().bind(link, request, bind, None);
            }
            SessionRequestBody::BindWithRules(bind, own_rules) => {
                self.proven.note(cx, &bind);
                self.binder().bind(link, request, bind, Some(own_rules));
            }
            SessionRequestBody::Unbind(unbind) => {
                let key = (unbind.app, unbind.terminal.clone());
                let is_under_way = lanes.is_changing(&key) || self.binds.get(&key).is_some();
                self.unbinder().unbind(link, request, unbind, is_under_way);
            }
            SessionRequestBody::Subscribe(change) => {
                lanes.subscribe(cx, (roster, binds), link, request, change)
            }
            SessionRequestBody::Unsubscribe(change) => {
                lanes.unsubscribe(cx, (roster, binds), &mut self.shares, link, request, change)
            }
            // Ignore these while delivery is paused. The edge repeats them on the new link that it opens after the
            // pause.
            SessionRequestBody::Pull { .. }
            | SessionRequestBody::Pulls(_)
            | SessionRequestBody::Retained(_)
                if cx.is_delivery_paused => {}
            SessionRequestBody::Pull { no, epoch, after, max } => {
                self.pull(Pull::new(link, no, epoch, after, max));
            }
            SessionRequestBody::Pulls(requests) => {
                self.pulls.enqueue(link, &requests);
                while self.pulls.is_over_limit() {
                    self.advance_pulls();
                }
            }
            SessionRequestBody::Retained(ask) => {
                pull::retained(cx, roster, &mut self.dispatch, (link, request), &ask);
            }
            SessionRequestBody::Filters(delta) => {
                if let Some((node, _)) = roster.edges.on(link) {
                    self.relay.update(cx, &roster.edges, node, delta);
                }
            }
            // The reply is ordered among the deliveries, so that no page of retained messages overtakes the SUBACK.
            SessionRequestBody::ConfirmFilters => {
                let reply = SessionReply { request, body: SessionReplyBody::FiltersConfirmed };
                self.dispatch.reply_after(cx, &roster.edges, self.dispatch.last(), link, reply);
            }
            SessionRequestBody::Login(ask) => {
                admission::ask(cx, roster, link, request, *ask, |cx, terminals| {
                    // Dropping the receiver signals that the command is queued. That can happen at once, because the
                    // command is proposed in this turn.
                    let (proposing, _) = oneshot::channel();
                    let changes = &mut self.withheld.user_changes;
                    changes.begin(cx, roster, &self.handed, self.dispatch.last(), terminals, proposing)
                });
            }
            SessionRequestBody::Lookup(lookup) => self.lookups.serve(cx, roster, link, lookup),
            // The link passes these to `crate::inbox` instead.
            SessionRequestBody::Inbox(_) => cx.out.refuse(link, request, RefuseReason::Unavailable),
        }
        if !self.takes_session_requests() {
            self.binds.extend_takeovers(self.cx.now);
        }
    }

    pub(super) fn publish(&mut self, link: LinkId, publish: Publish) {
        let cx = &mut self.cx;
        let edges = &self.roster.edges;
        self.lanes.chosen.follow(cx, edges.welcome_links());
        if let Some(node) = edges.node_of(link) {
            self.binds.publish_received(node, publish.seq);
        }
        let ttl_ms = self.cluster.publish_ttl(cx);
        let precedence = &mut self.dispatch.precedence;
        self.lanes.publish(cx, &self.roster, (&mut self.quotas, precedence), ttl_ms, link, publish);
    }
}
