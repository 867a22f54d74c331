//! Enforces the quotas in a token's policies: writes a second, keys and bytes below a prefix, and instances.
//!
//! A write that adds nothing is never refused for its size, so a token over its quota can still make room. What
//! running writes add is reserved, so the writes through one agent cannot exceed a limit together.

use crate::call::Call;
use crate::problem::Problem;
use algorithms::sync::lock;
use catalog::acl::quotas::{Amounts, check, exceeded, growth};
use catalog::{Authorizer, Command, View};
use model::Text;
use rutter_core::CatalogAccess;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// With this many counters of writes, those that were not used for a second are dropped.
const MANY_COUNTERS: usize = 4096;

/// What the quotas of all tokens use in this process.
#[derive(Default)]
pub struct Quotas {
    /// By token and quota: the time until which its past writes use up its rate.
    counters: Mutex<HashMap<(Uuid, Text), Instant>>,
    /// By quota: what running writes add.
    reserved: Mutex<HashMap<Text, Amounts>>,
}

/// What a running write adds. Dropping it releases that.
pub struct Reservation<'q>(&'q Quotas, Vec<(Text, Amounts)>);

impl Quotas {
    /// Counts a write. A token may use the writes of one second at once.
    pub fn admit_write(&self, permissions: &Authorizer) -> Result<(), Problem> {
        const SECOND: Duration = Duration::from_secs(1);
        for quota in permissions.quotas() {
            let Some(most) = quota.writes_per_second else { continue };
            let now = Instant::now();
            let mut counters = lock(&self.counters);
            if counters.len() >= MANY_COUNTERS && counters.len() == counters.capacity() {
                counters.retain(|_, used_until| *used_until > now);
            }
            let key = (permissions.accessor().unwrap_or_default(), quota.name.clone());
            let used_until = counters.entry(key).or_insert(now);
            let cost = SECOND.checked_div(u32::try_from(most).unwrap_or(u32::MAX));
            match cost.map(|cost| now.max(*used_until) + cost) {
                Some(then) if then <= now + SECOND => *used_until = then,
                _ => return Err(exceeded(quota, "writes_per_second", most, None).into()),
            }
        }
        Ok(())
    }
}

impl Call {
    /// Rejects commands that would exceed a quota of the token, and otherwise reserves what they add.
    pub async fn reserve(
        &self,
        access: &CatalogAccess,
        permissions: &Authorizer,
        commands: &[Command],
    ) -> Result<Reservation<'_>, Problem> {
        let reader = &*access.reader;
        let limit = self.context.settings.hold_limit;
        let tenant = permissions.tenant();
        let mut reservation = Reservation(&self.quotas, Vec::new());
        for quota in permissions.quotas() {
            let added = |view: &View| growth(view, tenant, quota, commands);
            let added = rutter_core::evaluate(reader, reader.view(), limit, added).await?;
            if added == Amounts::default() {
                continue;
            }
            // Before the view is loaded, so that a write that ends meanwhile is in at least one of both.
            let running = reservation.add(&quota.name, added);
            let check = |view: &View| check(view, tenant, quota, added, running);
            rutter_core::evaluate(reader, reader.view(), limit, check).await??;
        }
        Ok(reservation)
    }
}

impl Reservation<'_> {
    /// Returns what all running writes add, with this one.
    fn add(&mut self, quota: &Text, added: Amounts) -> Amounts {
        let is_repeated = self.1.iter().any(|(name, _)| name == quota);
        let mut reserved = lock(&self.0.reserved);
        let running = reserved.entry(quota.clone()).or_default();
        if is_repeated {
            return std::array::from_fn(|at| running[at].max(added[at]));
        }
        *running = std::array::from_fn(|at| running[at] + added[at]);
        self.1.push((quota.clone(), added));
        *running
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        for (quota, added) in &self.1 {
            let mut reserved = lock(&self.0.reserved);
            let running = reserved.remove(quota).unwrap_or_default();
            let left: Amounts = std::array::from_fn(|at| running[at] - added[at]);
            reserved.extend((left != Amounts::default()).then(|| (quota.clone(), left)));
        }
    }
}
