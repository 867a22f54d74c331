//! The stored row of one running order. Each write depends on the one before, so two servers cannot both continue it.

use super::Stop;
use crate::ca::Refusal;
use crate::plan::Assignment;
use crate::schedule::{self, DAY};
use crate::{limits, store};
use catalog::sites::{Change, Progress};
use model::route::Host;
use model::site::{Failure, FailureKind, OpenOrder, Orders, SiteCertificate};
use model::{Index, Tenant, Timestamp};
use rutter_core::CatalogAccess;
use std::sync::Arc;
use std::time::Duration;

/// An open order is given up after it has made no progress for so long.
const MAX_STALL: u64 = DAY;

pub(super) struct Record {
    access: CatalogAccess,
    assignment: Assignment,
    orders: Orders,
    /// The index at which `orders` was stored.
    version: Index,
    /// Whether this run has stored an attempt.
    has_reserved: bool,
    /// The CA does not want the order to be read again before this time.
    next_poll: Timestamp,
}

impl Record {
    pub fn read(access: CatalogAccess, assignment: Assignment) -> Record {
        let row = access.reader.view().orders_of(Tenant::DEFAULT, &assignment.host).cloned();

        Record {
            orders: row.as_ref().map(|row| row.claim.clone()).unwrap_or_default(),
            version: row.map_or(Index(0), |row| row.modified),
            access,
            assignment,
            has_reserved: false,
            next_poll: Timestamp(0),
        }
    }

    pub fn host(&self) -> &Host {
        &self.assignment.host
    }

    pub fn now(&self) -> Timestamp {
        self.access.reader.now()
    }

    pub fn open(&self) -> Option<&OpenOrder> {
        self.orders.open.as_ref()
    }

    /// The certificate that the host has now.
    pub fn current(&self) -> Option<Arc<SiteCertificate>> {
        self.access.reader.view().certificate_for(Tenant::DEFAULT, self.host()).cloned()
    }

    /// Stores the attempt as if it had failed already, so that a crash is followed by a back-off too.
    pub async fn reserve(&mut self) -> Result<(), Stop> {
        if self.has_reserved {
            return Ok(());
        }

        let now = self.now();
        let mut orders = self.orders.clone();
        limits::forget_old(&mut orders.attempts, now);
        orders.attempts.push(self.assignment.attempt(now));
        orders.unsuccessful += 1;
        orders.next_attempt = self.after_orders(orders.unsuccessful);

        self.store(orders, None).await?;
        self.has_reserved = true;
        Ok(())
    }

    /// Stores the order that the CA has created, or a change of its challenge.
    pub async fn set_open(&mut self, open: OpenOrder) -> Result<(), Stop> {
        if self.open() == Some(&open) {
            return Ok(());
        }

        let orders = Orders { open: Some(open), next_attempt: Timestamp(0), ..self.orders.clone() };
        self.store(orders, None).await
    }

    /// Keeps the next run from reading the order sooner than this.
    pub fn postpone(&mut self, wait: Duration) {
        self.next_poll = later(self.now(), wait);
    }

    pub async fn finish(&mut self, certificate: SiteCertificate) -> Result<(), Stop> {
        let mut attempts = self.orders.attempts.clone();
        if let Some(last) = attempts.last_mut() {
            last.is_issued = true;
        }

        self.store(Orders { attempts, ..Orders::default() }, Some(certificate)).await
    }

    pub async fn fail(&mut self, refusal: &Refusal) -> Result<(), Stop> {
        let now = self.now();
        let mut orders = self.orders.clone();
        let retry_after = refusal.retry_after.map(|wait| later(now, wait));

        // An outage counts from its beginning, so that its back-off grows.
        let is_outage = refusal.is_temporary() && refusal.kind != FailureKind::RateLimited;
        let began = match &orders.failure {
            Some(earlier) if is_outage && earlier.kind == refusal.kind => earlier.time,
            _ => now,
        };

        if is_outage {
            if self.has_reserved && orders.open.is_none() {
                // The CA has created no order, so none counts.
                orders.attempts.pop();
                orders.unsuccessful -= 1;
            }
            orders.next_attempt = schedule::after_outage(began, self.current().as_deref(), now);
        } else {
            // No attempt was stored if the CA has refused even its directory, or a step of an older order.
            if !self.has_reserved {
                orders.unsuccessful += 1;
            }
            orders.next_attempt = self.after_orders(orders.unsuccessful);
        }
        orders.next_attempt =
            orders.next_attempt.max(self.next_poll).max(retry_after.unwrap_or_default());

        let is_stalled = orders.attempts.last().is_none_or(|last| last.time.0 + MAX_STALL < now.0);
        if !refusal.is_temporary() || is_stalled {
            orders.open = None;
        }

        let reason = refusal.reason.as_str().into();
        orders.failure = Some(Failure { time: began, kind: refusal.kind, reason, retry_after });
        self.store(orders, None).await
    }

    fn after_orders(&self, unsuccessful: u32) -> Timestamp {
        schedule::after_orders(unsuccessful, self.current().as_deref(), self.now())
    }

    async fn store(&mut self, orders: Orders, issued: Option<SiteCertificate>) -> Result<(), Stop> {
        let progress = Progress {
            host: self.host().clone(),
            unchanged: self.version,
            orders: Some(orders.clone()),
            issued,
        };

        self.version = store::write(&self.access, [Change::Progress(progress)])
            .await?
            .ok_or(Stop::Superseded)?;
        self.orders = orders;
        Ok(())
    }
}

fn later(now: Timestamp, wait: Duration) -> Timestamp {
    Timestamp(now.0.saturating_add(wait.as_millis().try_into().unwrap_or(u64::MAX)))
}
