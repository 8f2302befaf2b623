//! Sums the status of a campaign (all pushes with one label), and recalls it.

use cluster_grpc::admin;
use cluster_proto::{AppId, Feature, PushId, State, campaign::PushLabel, totals::TotalsRow};
use futures_util::future::join_all;
use tables::{Applied, Counts, Refusal, Tables};
use tonic::Status;

use crate::{
    services::{Services, pushes},
    status,
};

/// Pushes read in one turn.
const READ_MAX: usize = 10_000;
/// Recalls under way: others have their turn in between.
const RECALLS_MAX: usize = 256;
/// How often a campaign is summed while its pushes are being purged.
const ATTEMPTS_MAX: u32 = 3;

fn add_purged(tables: &Tables, purged: &TotalsRow, sums: &mut admin::StatusResponse) {
    if purged.newest.0 > sums.push {
        (sums.push, sums.accepted_at_ms) = (purged.newest.0, tables.true_ms(purged.accepted_at_ms));
    }
    sums.expires_at_ms = sums.expires_at_ms.max(tables.true_ms(purged.expires_at_ms));
    sums.recalled &= purged.recalled == purged.pushes;
    let by_state =
        purged.by_state.iter().filter_map(|(code, count)| Some((State::from_code(*code)?, *count))).collect();
    let [.., displayed, opened, _] = purged.total;
    pushes::count(
        sums,
        &Counts { audience: purged.by_state.values().sum(), by_state, reported: [displayed, opened] },
    );
    if let Some(marks) = &purged.marks {
        pushes::marks::count_wakes(sums, marks);
    }
    if let Some(count) = purged.handed_over {
        sums.fallback.get_or_insert_default().handed_over += count;
    }
}

impl Services {
    pub(super) async fn campaign_status(
        &self,
        app: AppId,
        label: PushLabel,
    ) -> Result<admin::CampaignStatus, Status> {
        self.linearize().await?;
        let totals = self.campaign_totals(app, &label).await?;
        totals.ok_or_else(|| status::refusal(&Refusal::UnknownLabel(label.to_string())))
    }

    /// Returns `None` if no stored push has the label, and no totals are kept for it.
    pub(super) async fn campaign_totals(
        &self,
        app: AppId,
        label: &PushLabel,
    ) -> Result<Option<admin::CampaignStatus>, Status> {
        let mut attempts = 1..;
        loop {
            let purged = self.tables.totals(app, label);
            let answer = self.sum_campaign(app, label, purged.as_ref()).await?;
            // A push that was purged meanwhile may be missing from both.
            if self.tables.totals(app, label) == purged || attempts.next() == Some(ATTEMPTS_MAX) {
                return Ok(answer);
            }
        }
    }

    async fn sum_campaign(
        &self,
        app: AppId,
        label: &PushLabel,
        purged: Option<&TotalsRow>,
    ) -> Result<Option<admin::CampaignStatus>, Status> {
        let log_index = self.tables.applied().index;
        let mut answer = admin::CampaignStatus::default();
        let mut sums = admin::StatusResponse { log_index, recalled: true, ..Default::default() };
        let mut after = PushId(0);
        loop {
            let label = label.clone();
            let read = self.read_long(move |tables| {
                let turn = tables.campaign(app, &label, after, READ_MAX);
                let marks: Vec<_> =
                    turn.iter().map(|push| pushes::marks::Counts::of(tables, push.id)).collect();
                (turn, marks)
            });
            let (turn, marks) = read.await?;
            marks.iter().for_each(|counts| counts.add_to(&mut sums));
            let Some(last) = turn.last() else { break };
            (after, sums.push, sums.accepted_at_ms) =
                (last.id, last.id.0, self.tables.true_ms(last.accepted_at_ms));
            for push in &turn {
                pushes::count(&mut sums, &push.counts);
                sums.expires_at_ms = sums.expires_at_ms.max(self.tables.true_ms(push.expires_at_ms));
                sums.audience_unknown |= push.counts.audience == 0 && !push.is_settled;
                sums.recalled = sums.recalled && self.tables.is_recalled(push.id);
                answer.pushes += 1;
                answer.unsettled += u64::from(!push.is_settled);
            }
        }
        if let Some(purged) = purged {
            add_purged(&self.tables, purged, &mut sums);
            (answer.pushes, answer.purged_pushes) = (answer.pushes + purged.pushes, purged.pushes);
        }
        Ok((answer.pushes > 0).then_some(admin::CampaignStatus { status: Some(sums), ..answer }))
    }

    /// Of those that are there now: a back-end that goes on pushing must not keep it from ending.
    pub(super) async fn recall_campaign(&self, app: AppId, label: &PushLabel) -> Result<(), Status> {
        self.linearize().await?;
        let upto = self.tables.applied().last_push;
        let of = label.clone();
        if self.read_long(move |tables| tables.campaign(app, &of, PushId(0), 1)).await?.is_empty() {
            return Err(status::refusal(&Refusal::UnknownLabel(label.to_string())));
        }
        // Pending pushes come first, because they are still going out.
        self.recall_labelled(app, label, upto, |push| !push.is_settled).await?;
        if self.tables.has(Feature::Recalls) {
            // The recall of a settled push removes its notifications, and ends its fallback.
            self.recall_labelled(app, label, upto, |push| !self.tables.is_recalled(push.id)).await?;
        }
        Ok(())
    }

    async fn recall_labelled(
        &self,
        app: AppId,
        label: &PushLabel,
        upto: PushId,
        is_wanted: impl Fn(&tables::CampaignPush) -> bool,
    ) -> Result<(), Status> {
        let mut after = PushId(0);
        while after < upto {
            let of = label.clone();
            let turn = self.read_long(move |tables| tables.campaign(app, &of, after, READ_MAX)).await?;
            after = turn.last().map_or(upto, |last| last.id);
            let open: Vec<_> =
                turn.iter().filter(|push| push.id <= upto && is_wanted(push)).map(|push| push.id).collect();
            for some in open.chunks(RECALLS_MAX) {
                for answer in
                    join_all(some.iter().map(|push| self.control.cancel_push(app, *push, None))).await
                {
                    match answer {
                        Ok(Applied::Done | Applied::Refused(Refusal::UnknownPush(_))) => {}
                        Ok(other) => return Err(status::unexpected(&other)),
                        Err(error) => {
                            return Err(status::unknown(&format!(
                                "the campaign may be only partly recalled: {error}"
                            )));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
