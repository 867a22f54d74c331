//! `rutter services port`, and the flags `-service-port` and `-protocol` of the commands that register.

use crate::failure::{CommandFailure, Outcome};
use crate::instance_name;
use crate::output;
use crate::requests::Common;
use crate::status;
use api::{PortProtocol, PortReservation, ServicePort};
use clap::Args;
use client::{Client, Query, path};
use http::Method;

const ROUTE: &str = "/v1/rutter/service-ports/";

/// The flags with which a command that registers an instance also reserves a service port.
#[derive(Args, Clone, Copy)]
pub struct ServicePortFlags {
    /// Fixed port of the service at proxies; 0 lets the cluster assign one
    #[arg(long, value_name = "PORT")]
    pub service_port: Option<u16>,
    /// What the service port carries: tcp, or http, which HAProxy balances by request; default: as before, or tcp
    #[arg(long, value_name = "PROTOCOL", requires = "service_port")]
    pub protocol: Option<PortProtocol>,
}

impl ServicePortFlags {
    /// Reserves the port, if the flags name one. The error is a message for the user.
    pub async fn reserve(
        self,
        client: &Client,
        service: &str,
    ) -> Result<Option<PortReservation>, String> {
        self.try_reserve(client, service).await.map_err(|error| {
            format!("cannot reserve a service port for {service}: {}", status::reason(error))
        })
    }

    /// Reserves the port, if the flags name one. The error tells a refusal from an outage.
    pub async fn try_reserve(
        self,
        client: &Client,
        service: &str,
    ) -> Result<Option<PortReservation>, client::ClientError> {
        let Some(port) = self.service_port else { return Ok(None) };

        let mut query = Query::new().with("port", port);
        if let Some(protocol) = self.protocol {
            query = query.with("protocol", protocol.name());
        }
        let reservation: PortReservation =
            client.put(&path(ROUTE, service), &query, "").await?.parse()?;

        Ok(Some(reservation))
    }

    /// Advice for a service with an HTTP check, unless somebody has chosen the protocol of its port.
    pub fn protocol_hint(self, reservation: &PortReservation) -> Option<String> {
        if self.protocol.is_some() || reservation.protocol == PortProtocol::Http {
            return None;
        }

        Some(format!(
            "the service port {} is balanced by connection, so a rollout cuts the connections that clients keep; if it \
             carries unencrypted HTTP, add -protocol=http",
            reservation.port
        ))
    }
}

/// Prints, reserves or releases service ports.
#[derive(Args)]
#[command(
    long_about = "A service port is the fixed port at which the HAProxy sink and the TCP proxy of every host offer a \
                  service on loopback. A load balancer opens it to the network if the service's label HAPROXY_GROUP names \
                  its group. The command prints the port of a service, and exits with 2 if it has none. With PORT it \
                  reserves that port first, and without NAME it lists all service ports.",
    after_help = "Examples:\n  $ rutter services port web 0\n  $ rutter services port web -release"
)]
pub struct Port {
    /// Name of the service
    name: Option<String>,
    /// Port to reserve; 0 lets the cluster assign one
    port: Option<u16>,
    /// What the port carries: tcp, or http, which HAProxy balances by request; implies PORT 0
    #[arg(long, value_name = "PROTOCOL", requires = "name", conflicts_with = "release")]
    protocol: Option<PortProtocol>,
    /// Give the port up
    #[arg(long, visible_alias = "undo", requires = "name", conflicts_with = "port")]
    release: bool,
    #[command(flatten)]
    common: Common,
}

impl Port {
    /// Sends the requests and prints the result.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let name = self.name.as_deref().unwrap_or_default();

        if self.release {
            release(&client, name).await?;
            return self
                .common
                .format
                .print(&true.into(), || format!("{name} has no service port any more"));
        }

        let service_port = self.port.or(self.protocol.and(Some(0)));
        ServicePortFlags { service_port, protocol: self.protocol }.reserve(&client, name).await?;

        if name.is_empty() {
            return self.list(&client).await;
        }

        let found = client
            .get_typed::<Vec<ServicePort>>(&path(ROUTE, name), &Query::new())
            .await
            .map_err(status::reason)?;
        match found.body.as_slice() {
            [own, ..] => self.common.format.print(&found.json[0], || own.port.to_string()),
            [] if instance_name::asks_for_list(&client, name).await => self.list(&client).await,
            [] => Err(CommandFailure {
                text: format!("{name} has no service port"),
                code: status::HAS_DIAGNOSTICS,
            }),
        }
    }

    async fn list(&self, client: &Client) -> Outcome {
        let found = client.get_typed::<Vec<ServicePort>>(ROUTE, &Query::new()).await;
        let found = found.map_err(status::reason)?;

        self.common.format.print(&found.json, || table(&found.body))
    }
}

fn table(ports: &[ServicePort]) -> String {
    let mut rows = vec![vec!["Service".to_owned(), "Port".to_owned(), "Protocol".to_owned()]];
    rows.extend(ports.iter().map(|row| {
        vec![row.service.clone(), row.port.to_string(), row.protocol.name().to_owned()]
    }));

    // Scripts read two fields from each line, so the third appears only for those who use `-protocol`.
    if ports.iter().all(|row| row.protocol == PortProtocol::Tcp) {
        for row in &mut rows {
            row.pop();
        }
    }

    output::columns(&rows)
}

async fn release(client: &Client, service: &str) -> Result<(), String> {
    let response = client.request(Method::DELETE, &path(ROUTE, service), &Query::new(), "").await;

    response.map(drop).map_err(|error| {
        format!("cannot release the service port of {service}: {}", status::reason(error))
    })
}

/// Undoes a reservation whose registration has failed. A port that the service had before stays.
pub async fn cancel(client: &Client, service: &str, reservation: Option<PortReservation>) {
    if reservation.is_some_and(|reservation| reservation.is_new)
        && let Err(error) = release(client, service).await
    {
        crate::progress::warn(&[error]);
    }
}
