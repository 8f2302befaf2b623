//! `Archive/Overview`: counts an app's users, its reachable devices, and its sends and opens by day.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Audience, Feature, TerminalSet,
    totals::DayRow,
    wake::{AddressKind, Service},
};
use tonic::Status;

use crate::services::{Services, validate};

const DAYS_DEFAULT: u32 = 30;
const DAYS_MAX: u32 = 400;
const DAY_MS: u64 = 86_400_000;

impl Services {
    pub(super) async fn count_overview(
        &self,
        app: AppId,
        days: u32,
    ) -> Result<admin::OverviewResponse, Status> {
        if days > DAYS_MAX {
            return Err(validate::too_much("days", days as usize, DAYS_MAX as usize, "days"));
        }
        self.require(Feature::Totals)?;
        let resolve = |audience| self.resolve_audience(app, audience, String::new());
        let all = resolve(Audience::All).await?;
        let muted = resolve(Audience::Address(AddressKind::Muted)).await?;
        let mut answer = admin::OverviewResponse { devices: all.len(), ..Default::default() };
        let mut reachable: TerminalSet = resolve(Audience::Online).await?;
        answer.reachable_by_channel.insert("mqtt".to_owned(), reachable.len());
        let accounts = self.tables.wake_settings(app).services;
        for service in Service::ALL {
            let wakeable = match accounts.iter().any(|(account, _)| account.service == service) {
                true => resolve(Audience::Address(AddressKind::At(service))).await? - &muted,
                false => TerminalSet::new(),
            };
            answer.reachable_by_channel.insert(service.name().to_owned(), wakeable.len());
            reachable |= &wakeable;
        }
        answer.reachable = reachable.len();
        answer.users = self.read_long(move |tables| tables.count_users(app, &all)).await?;
        let end = (self.tables.true_ms(self.group().now_ms()) / DAY_MS) as u32 + 1;
        let first = end.saturating_sub(if days == 0 { DAYS_DEFAULT } else { days });
        let counted: BTreeMap<_, _> = self.tables.days(app, first).into_iter().collect();
        answer.days.extend((first..end).map(|day| {
            let DayRow { pushes, sent, opened } = counted.get(&day).copied().unwrap_or_default();
            admin::DayCounts { at_ms: u64::from(day) * DAY_MS, pushes, sent, opened }
        }));
        Ok(answer)
    }
}
