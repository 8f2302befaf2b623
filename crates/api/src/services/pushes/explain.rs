//! `Pushes/Explain`: explains why one terminal has or has not received a push.

use cluster_grpc::admin::{ExplainResponse, Explanation, TargetState, WakeMark};
use cluster_proto::{
    AppId, AppReceipt, DropReason, Message, PushId, Qos, State, TerminalId, TerminalNo, TerminalSet,
    limits::OWED_PER_TERMINAL_MAX,
};
use control::InFlightStatus;
use tables::{Edition, ItemPlace, ReleasePhase, ReleaseRecord};
use tonic::Status;

use super::marks;
use crate::services::{Services, terminals::last_connection::Obstacles};

impl Services {
    pub(super) async fn explain_to(
        &self,
        app: AppId,
        push: PushId,
        id: TerminalId,
    ) -> Result<ExplainResponse, Status> {
        // Asked first: what it says may be over when the tables are read, and then a state tells.
        let dispatched = |no| self.tables.dispatched_to(push, no);
        let dispatched_as = self.tables.terminal_by_id(app, &id).and_then(|terminal| dispatched(terminal.no));
        let in_flight = self.control.in_flight_status(app, &id, dispatched_as.unwrap_or(push)).await;
        self.linearize().await?;
        let log_index = self.tables.applied().index;
        let record = self.push_of(app, push)?;
        let no = self.number_of(app, push, &id)?;
        let place = self.place(push, no);
        let offline_since_ms = match in_flight.edge {
            Some(_) => None,
            None => self.tables.session(no).and_then(|session| session.detached_at_ms),
        };
        let dispatched_as = dispatched(no);
        let owed_before = match (&place, dispatched_as) {
            (Place::Own(State::Pending), Some(id)) => self.owed_before(no, id).await?,
            _ => 0,
        };
        let is_dismissed = self.tables.is_dismissed(push, no);
        let reported = self.tables.reported_by(push, no);
        // Once its audience is evaluated, a push to nobody is settled.
        let awaits_audience =
            record.release.is_some() && record.audience_len == 0 && record.settled_at_ms.is_none();
        let (mut explanation, mut words) = match (&place, &record.release) {
            (Place::Nowhere, Some(_)) if self.tables.waits_for_device(push) => (
                Explanation::NotInAudience,
                "the push has no audience yet: it waits for the first terminal that gets its alias".to_owned(),
            ),
            _ if awaits_audience => (
                Explanation::NotInAudience,
                "the push has no audience yet: its late audience is evaluated at its release, and may select the terminal then".to_owned(),
            ),
            (Place::Own(State::Pending), Some(release)) if dispatched_as.is_none() => {
                (Explanation::NotReleased, not_released(release))
            }
            (Place::Own(State::Pending), _) if is_dismissed => (
                Explanation::OtherDevice,
                "another device of the same user was enough, so the push is being withdrawn".to_owned(),
            ),
            (Place::Own(State::Dropped(DropReason::Offline)), _) if record.message.qos != Qos::AtMostOnce => {
                (
                    Explanation::WasOffline,
                    "the terminal was not connected, and the push had now_or_never".to_owned(),
                )
            }
            (Place::Own(State::Pending), _) if self.tables.is_delivery_paused() => {
                (Explanation::Waiting, "all delivery is paused until `carillon cluster resume`".to_owned())
            }
            _ => explain(&place, &in_flight, owed_before),
        };
        let edition = self.tables.edition(push, no).filter(|_| matches!(place, Place::Own(_)));
        let expires_at_ms =
            self.tables.true_ms(edition.as_ref().map_or(record.expires_at_ms, |it| it.expires_at_ms));
        let is_unsent = matches!(explanation, Explanation::NotConnected | Explanation::Waiting);
        let quiet =
            self.quiet_until(app, push, no).filter(|_| is_unsent && !self.tables.is_delivery_paused());
        if let Some(quiet) = &quiet {
            explanation = Explanation::QuietHours;
            words = quiet.explain(expires_at_ms);
        } else {
            self.explain_state(push, &record.message, no, explanation, &mut words);
        }
        let (language, release_at_ms) =
            edition.as_ref().map(|edition| self.explain_edition(edition, &mut words)).unwrap_or_default();
        let variant = self.explain_user(app, push, no, explanation, &mut words);
        let wake = self.explain_wake(push, no, explanation, &mut words);
        words += &reported_words(&reported);
        words += &self.explain_reports(app, push, no, &reported).unwrap_or_default();
        if matches!(place, Place::Own(State::Delivered | State::Sent)) {
            words += removal_words(self.tables.is_recalled(push), is_dismissed);
        }
        if let (Explanation::Replaced, Some(by)) = (explanation, record.replaced_by) {
            words += &format!("; the newest is push {by}");
        }
        let handed_over = self.explain_fallback(app, push, no, &mut words);
        let obstacles = self.obstacles(app, no, &in_flight);
        Ok(ExplainResponse {
            push: push.0,
            terminal: id.into(),
            state: place.state().map_or(TargetState::Unspecified, target_state) as i32,
            explanation: explanation as i32,
            words: words + &obstacles.words(self.authorizer.now_ms()),
            revoked: obstacles.is_revoked,
            refusal: obstacles.refusal,
            edge: in_flight.edge.map_or(0, |edge| edge.0),
            offline_since_ms: offline_since_ms.map_or(0, |at_ms| self.tables.true_ms(at_ms)),
            owed_before: owed_before as u64,
            expires_at_ms,
            language,
            variant,
            release_at_ms,
            log_index,
            displayed: reported.contains(&AppReceipt::Displayed),
            opened: reported.contains(&AppReceipt::Opened),
            wake,
            handed_over,
            awaits_audience,
            quiet_until_ms: quiet.map_or(0, |quiet| quiet.at_ms),
        })
    }

    /// Corrects the text of a state for quiet hours and wakes.
    fn explain_state(
        &self,
        push: PushId,
        message: &Message,
        no: TerminalNo,
        explanation: Explanation,
        words: &mut String,
    ) {
        if explanation == Explanation::WasOffline
            && message.qos == Qos::AtMostOnce
            && self.tables.quiet_hours_of(message.app, no).is_some()
        {
            *words += "; unless the push is urgent, quiet hours count as not connected";
        }
        let is_unanswered = explanation == Explanation::WrittenUnanswered;
        let Some((_, whole)) = self.tables.app_and_own_id(push).filter(|_| is_unanswered) else { return };
        if self.tables.is_sent_natively(whole, no) {
            *words = "the terminal has a native address, so its app reports nothing".to_owned();
        } else if self.tables.sent_outside_mqtt(whole, &TerminalSet::one(no)).contains(no) {
            *words = "the push may have reached the terminal by a wake, its inbox or its connection, and was withdrawn \
                      or expired before the terminal acknowledged it"
                .to_owned();
        }
    }

    /// Returns the terminal's language and release time, and adds them to the text, as far as the push has them.
    fn explain_edition(&self, edition: &Edition, words: &mut String) -> (String, u64) {
        let mut release_at_ms = 0;
        if let Some((at_ms, zone)) = &edition.release {
            release_at_ms = self.tables.true_ms(*at_ms);
            *words += &format!("; local release time: {}", super::local_time::words(release_at_ms, zone));
        }
        if let Some(language) = &edition.language {
            *words += &format!("; text: {language}");
        }
        (edition.language.clone().unwrap_or_default(), release_at_ms)
    }

    /// Returns the terminal's variant, and adds it and the caps that have stopped the push to the text.
    fn explain_user(
        &self,
        app: AppId,
        push: PushId,
        no: TerminalNo,
        explanation: Explanation,
        words: &mut String,
    ) -> String {
        let whole = self.tables.app_and_own_id(push).filter(|_| explanation == Explanation::Capped);
        let category = whole.and_then(|(_, whole)| self.tables.category(whole));
        let caps = category.zip(self.tables.sending_rules(app)).map(|(name, rules)| rules.caps_of(&name));
        if let Some(caps) = caps.filter(|caps| !caps.is_empty()) {
            *words += &format!(": {}", crate::services::sending::joined(caps));
        }
        let variant = self.tables.variant_of(push, no);
        words.extend(variant.as_ref().map(|name| format!("; variant: {name}")));
        variant.unwrap_or_default()
    }

    /// Returns the terminal's mark, and adds it to the text, if the push wakes.
    fn explain_wake(
        &self,
        push: PushId,
        no: TerminalNo,
        explanation: Explanation,
        words: &mut String,
    ) -> Option<WakeMark> {
        let (app, whole) = self.tables.app_and_own_id(push)?;
        if self.tables.wake_status(whole).options.is_none() {
            let is_missed = matches!(explanation, Explanation::NotConnected | Explanation::TimeToLiveOver);
            if is_missed && self.describe_address(app, no).is_some() {
                *words += "; the terminal has a wake address, but the push was sent without waking";
            }
            return None;
        }
        let mark = self.tables.wake_mark_of(whole, no);
        match mark {
            Some(mark) => *words += &format!("; {}", marks::words(mark)),
            None if self.tables.state_of(whole, no) == Some(State::Pending) && self.are_wakes_paused() => {
                *words += "; wakes are paused since a restore: see `carillon cluster status`";
            }
            None if explanation == Explanation::NotConnected => {
                *words += "; its wake is waiting";
                *words += &self.explain_wait(app, no).unwrap_or_else(|| {
                    ": `carillon wake list` shows whether a service is failing".to_owned()
                });
            }
            None => {}
        }
        mark.map(marks::to_proto)
    }

    /// Says which pause or back-off holds up a terminal's wakes.
    fn explain_wait(&self, app: AppId, no: TerminalNo) -> Option<String> {
        let (_, row) = self.tables.wake_addresses(app, [no]).pop()?;
        let (target, now_ms) = (&row.address.target, self.authorizer.now_ms());
        let seconds = |until_ms: u64| until_ms.saturating_sub(now_ms).div_ceil(1_000);
        let destination = wake::destination(target);
        if let Some(pause) =
            self.wake_pauses(app, target.service()).iter().find(|it| it.destination == destination)
        {
            return Some(format!(
                ", because {destination} is paused for another {} s after failures",
                seconds(pause.until_ms)
            ));
        }
        let account = self.tables.wake_settings(app).version_for(target);
        let back_off = row.back_off.filter(|it| Some(it.account) == account)?;
        let left = seconds(self.tables.true_ms(back_off.until_ms));
        (left > 0).then(|| format!(", because its address backs off for another {left} s after a failure"))
    }

    /// Names the button that opened the push, or says why the terminal has reported nothing.
    fn explain_reports(
        &self,
        app: AppId,
        push: PushId,
        no: TerminalNo,
        reported: &[AppReceipt],
    ) -> Option<String> {
        if reported.is_empty() {
            let is_muted = self.describe_address(app, no)?.muted;
            return is_muted
                .then(|| "; the terminal's app has no permission to show notifications".to_owned());
        }
        let (_, whole) = self.tables.app_and_own_id(push)?;
        let button = self.tables.clicked_by(whole, no)?;
        let id = outbound::receipts::buttons(&self.tables, whole).into_iter().nth(button.into())?;
        Some(format!(", by the button {id}"))
    }

    /// Returns whether the terminal was handed over, and adds that to the text, if the push has a fallback.
    fn explain_fallback(&self, app: AppId, push: PushId, no: TerminalNo, words: &mut String) -> bool {
        let whole = self.tables.app_and_own_id(push).map_or(push, |(_, whole)| whole);
        let Some(fallback) = marks::fallback(&self.tables, whole) else { return false };
        let is_handed_over = self.tables.is_handed_over(whole, no);
        *words += match (is_handed_over, fallback.open_deadlines) {
            (true, _) => self.item_words(app, whole, no),
            (false, 0) => "; not handed over to the fallback webhook",
            (false, _) => "; not handed over so far: the push has an open fallback deadline",
        };
        if self.tables.is_fallback_held(whole) {
            *words += "; the push's fallback is held, because receipts may have been lost: see `carillon fallback show`";
        } else if self.tables.is_fallback_discarded(whole) {
            *words += "; the push's fallback was held after a loss of data, and then discarded";
        }
        is_handed_over
    }

    /// Describes the item of a terminal that was handed over.
    fn item_words(&self, app: AppId, push: PushId, no: TerminalNo) -> &'static str {
        let gate = self.tables.fallback_gate(app);
        match self.fallback_place(app).and_then(|posted| self.tables.place_of_hand_over(posted, push, no)) {
            Some(ItemPlace::Discarded) => {
                "; handed over, but `carillon fallback discard` has discarded the item"
            }
            Some(ItemPlace::Needless) => "; handed over, but the item is no longer needed, and is left out",
            Some(ItemPlace::Waiting) if gate.paused_at_ms.is_some() => {
                "; handed over, and the item waits because the app's fallback is paused"
            }
            Some(ItemPlace::Waiting) if gate.room(self.group().now_ms()) == Some(0) => {
                "; handed over, and the item waits because the app's fallback budget is used up"
            }
            Some(ItemPlace::Waiting) | None => {
                "; handed over at its deadline, which does not prove that the fallback webhook received it"
            }
        }
    }

    fn obstacles(&self, app: AppId, no: TerminalNo, in_flight: &InFlightStatus) -> Obstacles {
        let offline = self.tables.terminal_by_no(no).filter(|_| in_flight.known && in_flight.edge.is_none());
        offline.map(|terminal| Obstacles::of(&self.tables, app, &terminal)).unwrap_or_default()
    }

    fn place(&self, push: PushId, no: TerminalNo) -> Place {
        if let Some(state) = self.tables.state_of(push, no) {
            return Place::Own(state);
        }
        let in_audience = |share| Some((share, self.tables.state_of(push, share)?));
        let Some((share, state)) = self.tables.shares_of(no).into_iter().find_map(in_audience) else {
            return Place::Nowhere;
        };
        self.tables
            .terminal_by_no(share)
            .map_or(Place::Nowhere, |share| Place::OfShare(state, share.id.into()))
    }

    async fn owed_before(&self, no: TerminalNo, push: PushId) -> Result<usize, Status> {
        let is_urgent = self.tables.push(push).is_some_and(|record| record.options.urgent);
        self.read_long(move |tables| tables.owed_before(no, push, is_urgent, OWED_PER_TERMINAL_MAX)).await
    }
}

/// Where a terminal stands in an audience.
#[derive(Debug)]
enum Place {
    Nowhere,
    Own(State),
    /// One member of this shared subscription gets it.
    OfShare(State, String),
}

impl Place {
    fn state(&self) -> Option<State> {
        match self {
            Self::Nowhere => None,
            Self::Own(state) | Self::OfShare(state, _) => Some(*state),
        }
    }
}

fn explain(place: &Place, in_flight: &InFlightStatus, owed_before: usize) -> (Explanation, String) {
    let state = match place {
        Place::Nowhere => {
            let words = "the terminal was not in the audience when the push was accepted: it was not \
                 registered, not subscribed, or not selected";
            return (Explanation::NotInAudience, words.to_owned());
        }
        Place::OfShare(state, filter) => {
            let words = format!(
                "one member of {filter} receives the push; its state for the group is {}",
                state.name()
            );
            return (Explanation::GroupChooses, words);
        }
        Place::Own(state) => state,
    };
    let (explanation, words) = match state {
        State::Pending => return pending(in_flight, owed_before),
        State::Delivered => (Explanation::Acknowledged, "the terminal acknowledged the push"),
        State::Sent => (
            Explanation::WrittenUnanswered,
            "the terminal may have the push, and no acknowledgement is expected: the push has QoS 0, or expired, \
             or was withdrawn by a recall, a newer push, a logout, an opt-out or a deletion",
        ),
        State::Expired => {
            (Explanation::TimeToLiveOver, "the push's time to live ran out before it could be sent")
        }
        State::Cancelled => (Explanation::Recalled, "the push was recalled before it was sent"),
        State::Collapsed => {
            (Explanation::Replaced, "a newer push with the same collapse key replaced this push")
        }
        State::Dropped(reason) => dropped(*reason),
    };
    (explanation, words.to_owned())
}

/// Says why a terminal that has a push should no longer show it.
fn removal_words(is_recalled: bool, is_dismissed: bool) -> &'static str {
    match (is_recalled, is_dismissed) {
        (true, _) => "; the push was recalled",
        (false, true) => "; it is dismissed here, because another device of the same user was enough",
        (false, false) => "",
    }
}

fn reported_words(reported: &[AppReceipt]) -> String {
    let names: Vec<_> = reported.iter().map(|what| what.name()).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("; the application reported the push as {}", names.join(" and "))
    }
}

fn dropped(reason: DropReason) -> (Explanation, &'static str) {
    match reason {
        DropReason::SessionGone => (
            Explanation::SessionEnded,
            "the terminal's session ended, and with it the subscription that the push was for",
        ),
        DropReason::Offline => (
            Explanation::WasOffline,
            "the terminal was not connected, and a QoS 0 push goes only to connected terminals",
        ),
        DropReason::Refused => (
            Explanation::RefusedByTerminal,
            "the terminal refused the push with a reason code, or its ACL rules deny the topic",
        ),
        DropReason::TooLarge => (
            Explanation::TooLargeForTerminal,
            "the push is larger than the Maximum Packet Size of the terminal",
        ),
        DropReason::OverQuota => {
            (Explanation::OwedTooMuch, "the terminal already had the maximum number of pending pushes")
        }
        DropReason::TerminalDeleted => (Explanation::TerminalWasDeleted, "the terminal was deleted"),
        DropReason::LoggedOut => {
            (Explanation::UserLoggedOut, "the terminal's user logged out before the push was sent")
        }
        DropReason::OptedOut => (
            Explanation::OptedOut,
            "the terminal, or its alias, is on the opt-out list, or has opted out of the push's category",
        ),
        DropReason::OtherDevice => {
            (Explanation::OtherDevice, "another device of the same user was enough before the push was sent")
        }
        DropReason::Capped => {
            (Explanation::Capped, "the user had reached a frequency cap of the push's category")
        }
        DropReason::HeldOut => (Explanation::HeldOut, "the user is in the variant that gets nothing"),
        DropReason::LeftAudience => (
            Explanation::LeftAudience,
            "the audience no longer selected the terminal when its wave was released",
        ),
    }
}

fn pending(in_flight: &InFlightStatus, owed_before: usize) -> (Explanation, String) {
    match in_flight {
        InFlightStatus { edge: Some(edge), holds: true, .. } => (
            Explanation::InFlight,
            format!("edge {edge} has the push for the terminal, which has not acknowledged it yet"),
        ),
        InFlightStatus { edge: Some(edge), .. } => (
            Explanation::Waiting,
            format!("connected to edge {edge}; {owed_before} earlier pushes are not acknowledged yet"),
        ),
        InFlightStatus { known: true, .. } => (
            Explanation::NotConnected,
            "not connected; the terminal receives the push if it connects before \
                 the push expires"
                .to_owned(),
        ),
        InFlightStatus { .. } => (
            Explanation::EdgesUnknown,
            "the leader is new, and not every edge has reported its pushes in flight: try again".to_owned(),
        ),
    }
}

fn not_released(release: &ReleaseRecord) -> String {
    let percent = |fraction: u16| f64::from(fraction) / 100.0;
    match release.phase {
        ReleasePhase::Waiting => {
            "the terminal's wave is released later: next_at_ms in the status gives the time of the next wave"
                .to_owned()
        }
        ReleasePhase::Held => "the push is held: resume or cancel it".to_owned(),
        ReleasePhase::HeldLow(fraction) => format!(
            "the push is held, because only {} % of the terminals it was released to had acknowledged: resume or cancel it",
            percent(fraction)
        ),
        ReleasePhase::Halted(fraction) => {
            format!("the push is being recalled, because only {} % had acknowledged", percent(fraction))
        }
        ReleasePhase::Done => "the push is withdrawn".to_owned(),
    }
}

fn target_state(state: State) -> TargetState {
    match state {
        State::Pending => TargetState::Pending,
        State::Delivered => TargetState::Delivered,
        State::Sent => TargetState::Sent,
        State::Expired => TargetState::Expired,
        State::Cancelled => TargetState::Cancelled,
        State::Collapsed => TargetState::Collapsed,
        State::Dropped(_) => TargetState::Dropped,
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::NodeId;

    use super::*;

    #[test]
    fn every_state_has_a_code_of_its_own() {
        let in_flight = InFlightStatus { edge: None, holds: false, known: true };
        let codes: std::collections::BTreeSet<i32> =
            State::ALL.iter().map(|state| explain(&Place::Own(*state), &in_flight, 0).0 as i32).collect();
        assert_eq!(codes.len(), State::ALL.len());
    }

    #[test]
    fn what_is_pending_is_explained_by_where_the_terminal_is() {
        let edge = Some(NodeId(3));
        let pending = |in_flight: InFlightStatus| explain(&Place::Own(State::Pending), &in_flight, 7);
        assert_eq!(pending(InFlightStatus { edge, holds: true, known: true }).0, Explanation::InFlight);
        let (waiting, words) = pending(InFlightStatus { edge, holds: false, known: true });
        assert_eq!(waiting, Explanation::Waiting);
        assert!(words.contains("edge 3") && words.contains("7 earlier pushes"), "{words}");
        assert_eq!(
            pending(InFlightStatus { edge: None, holds: false, known: true }).0,
            Explanation::NotConnected
        );
        assert_eq!(pending(InFlightStatus::default()).0, Explanation::EdgesUnknown);
    }
}
