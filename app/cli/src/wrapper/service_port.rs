//! The reservation of `-service-port`. It needs a leader, so neither the program nor its registration waits for it.

use super::trouble::{cause, is_refusal, within};
use super::{Run, warn};
use crate::services::port;
use crate::status;
use api::PortReservation;
use client::{Client, ClientError};
use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// How long a request may delay the start or the exit.
const FOREGROUND_LIMIT: Duration = Duration::from_secs(2);

/// How long a request may take while the program runs.
const BACKGROUND_LIMIT: Duration = Duration::from_secs(15);

const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// A refusal lasts until an operator acts, and each attempt makes a server search its catalog.
const RETRY_PERIOD_AFTER_REFUSAL: Duration = Duration::from_secs(15);

pub struct ServicePort<'r> {
    run: &'r Run,
    client: &'r Client,
    reservation: RefCell<Option<PortReservation>>,
    /// Wakes [`ServicePort::keep_reserved`].
    in_doubt: Notify,
}

impl<'r> ServicePort<'r> {
    pub fn new(run: &'r Run, client: &'r Client) -> Self {
        ServicePort { run, client, reservation: RefCell::default(), in_doubt: Notify::new() }
    }

    /// Tries to reserve the port before the start. Only a refusal is an error.
    pub async fn reserve_if_possible(&self) -> Result<(), String> {
        let name = &self.run.name;

        match within(FOREGROUND_LIMIT, self.reserve()).await {
            Ok(()) => {}
            Err(error) if is_refusal(&error) => {
                let reason = status::reason(error);
                return Err(format!("cannot reserve a service port for {name}: {reason}"));
            }
            Err(error) => warn(&format!(
                "the service port of {name} will be reserved later: {}",
                cause(&error)
            )),
        }
        Ok(())
    }

    /// Undoes a new reservation, because the program was not started.
    pub async fn cancel(&self) {
        let cancelling = port::cancel(self.client, &self.run.name, self.reservation.take());
        let _ = timeout(FOREGROUND_LIMIT, cancelling).await;
    }

    /// Has the port reserved again, because the registry may have lost its data.
    pub fn confirm_soon(&self) {
        self.in_doubt.notify_one();
    }

    /// Prints what the user does not know of the reservation.
    pub fn announce(&self) {
        let Some(reservation) = &*self.reservation.borrow() else { return };

        if self.run.proxy.service_port == Some(0) {
            warn(&format!("{} has the service port {}", self.run.name, reservation.port));
        }
        if self.run.checks.check_http.is_some()
            && let Some(hint) = self.run.proxy.protocol_hint(reservation)
        {
            warn(&hint);
        }
    }

    /// Reserves the port as soon as that is possible, and again after [`ServicePort::confirm_soon`].
    pub async fn keep_reserved(&self) -> Infallible {
        if self.port().is_none() {
            self.confirm_soon();
        }

        loop {
            self.in_doubt.notified().await;

            let earlier = self.port();
            self.retry_until_reserved().await;
            if self.port() != earlier {
                self.announce();
            }
        }
    }

    async fn retry_until_reserved(&self) {
        let mut has_warned = false;

        while let Err(error) = within(BACKGROUND_LIMIT, self.reserve()).await {
            if !is_refusal(&error) {
                sleep(RETRY_PERIOD).await;
                continue;
            }

            if !has_warned {
                let reason = status::reason(error);
                warn(&format!("the service port is refused; the program goes on: {reason}"));
                has_warned = true;
            }
            sleep(RETRY_PERIOD_AFTER_REFUSAL).await;
        }
    }

    pub fn port(&self) -> Option<u16> {
        self.reservation.borrow().as_ref().map(|reservation| reservation.port)
    }

    async fn reserve(&self) -> Result<(), ClientError> {
        let reservation = self.run.proxy.try_reserve(self.client, &self.run.name).await?;

        self.reservation.replace(reservation);
        Ok(())
    }
}
