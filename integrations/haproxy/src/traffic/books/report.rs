//! The figures of a load balancer, as other nodes get them. Pure.

use super::{Books, candidates, present_lane};
use crate::routes::Lane;
use crate::traffic::ledger::Account;
use catalog::InstanceKey;
use marathon_lb::route::Server;
use model::Folded;
use model::route::RouteName;
use rutter_core::traffic::{Counts, Figures, InstanceTraffic, RouteTraffic, SILENCE, Selection};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

impl Books {
    pub fn report(&self, selection: &Selection, now: Instant) -> Vec<RouteTraffic> {
        let period = self.ledger.period(now);
        let named = match selection {
            Selection::Named(names) => {
                BTreeSet::from_iter(names.iter().map(|name| self.layout.route_for(name)))
            }
            _ => BTreeSet::new(),
        };

        let is_selected =
            |(route, service): &(RouteName, Folded), account: &Account| match selection {
                Selection::Sums => true,
                Selection::Named(_) => named.contains(route),
                Selection::Troubled => self.is_troubled(account, service, now),
            };

        let accounts =
            self.ledger.accounts.iter().filter(|(key, account)| is_selected(key, account));
        let reports = accounts.map(|((route, service), account)| {
            let lane = present_lane(&self.layout, account, service);
            let mut traffic = RouteTraffic {
                route: route.clone(),
                service: service.clone(),
                all: account.all.sums(period),
                present: Figures::default(),
                watch: self.layout.source(&account.route_id).and_then(|(_, source)| source.watch),
                instances: self.instances(account, lane, now),
            };

            if *selection == Selection::Sums {
                traffic
                    .instances
                    .retain(|instance| instance.ejection.is_some() || instance.is_silent());
            } else {
                traffic.all = account.all.figures(period);
                traffic.present = lane
                    .map(|it| account.since_switch(&it.selector, traffic.watch, period))
                    .unwrap_or_default();
            }
            traffic
        });
        reports.collect()
    }

    fn is_troubled(&self, account: &Account, service: &Folded, now: Instant) -> bool {
        if account.all.recent(self.ledger.period(now)).failed() > 0 {
            return true;
        }

        let Some(lane) = present_lane(&self.layout, account, service) else { return false };
        self.meter.servers(&lane.name).any(|(_, server)| server.silent_for(now) >= SILENCE)
            || self.judges.get(&lane.name).is_some_and(|judge| !judge.is_calm())
    }

    fn instances(
        &self,
        account: &Account,
        lane: Option<&Lane>,
        now: Instant,
    ) -> Vec<InstanceTraffic> {
        let period = self.ledger.period(now);
        let unknown = |key: &InstanceKey| InstanceTraffic {
            key: key.clone(),
            recent: Counts::default(),
            last_failure: None,
            is_present: false,
            ejection: None,
            unanswered: 0,
            silent_for: Duration::ZERO,
        };

        let mut instances = BTreeMap::from_iter(account.instances.iter().map(|(key, own)| {
            let recent = own.series.recent(period);
            let last_failure = if recent.failed() > 0 { own.last_failure } else { None };
            (key, InstanceTraffic { recent, last_failure, ..unknown(key) })
        }));

        let Some(lane) = lane else { return instances.into_values().collect() };
        let judge = self.judges.get(&lane.name);
        let metered = BTreeMap::from_iter(
            self.meter.servers(&lane.name).map(|(_, server)| (server.address, server)),
        );

        for Server { instance: key, address, .. } in candidates(lane) {
            let instance = instances.entry(key).or_insert_with(|| unknown(key));
            instance.is_present = true;
            instance.ejection = judge.and_then(|judge| judge.ejection(*address));

            if let Some(server) = metered.get(address) {
                instance.unanswered = server.unanswered;
                instance.silent_for = server.silent_for(now);
            }
        }
        instances.into_values().collect()
    }
}
