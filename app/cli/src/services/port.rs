//! `rutter services port`, and the flag `-service-port` of the commands that register.

use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::output::{self, Format};
use crate::status;
use api::{PortReservation, ServicePort};
use clap::Args;
use client::{Client, Query, path};
use http::Method;

const ROUTE: &str = "/v1/rutter/service-ports/";

/// Prints, reserves or releases service ports.
#[derive(Args)]
#[command(
    long_about = "A service port is the fixed port at which the HAProxy sink and the TCP proxy of every host offer a \
                  service. The command prints the port of a service, and exits with 2 if it has none. With PORT it \
                  reserves that port first, and without NAME it lists all service ports.",
    after_help = "Examples:\n  $ rutter services port web 0\n  $ rutter services port web -release"
)]
pub struct Port {
    /// Name of the service
    name: Option<String>,
    /// Port to reserve; 0 lets the cluster assign one
    port: Option<u16>,
    /// Give the port up
    #[arg(long, requires = "name", conflicts_with = "port")]
    release: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

impl Port {
    /// Sends the requests and prints the result.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let name = self.name.as_deref().unwrap_or_default();

        if self.release {
            release(&client, name).await?;
            return self
                .format
                .print(&true.into(), || format!("{name} has no service port any more"));
        }
        if let Some(port) = self.port {
            reserve(&client, name, port).await?;
        }

        let found = client
            .get_typed::<Vec<ServicePort>>(&path(ROUTE, name), &Query::new())
            .await
            .map_err(status::reason)?;
        match found.body.as_slice() {
            all if name.is_empty() => self.format.print(&found.json, || table(all)),
            [own, ..] => self.format.print(&found.json[0], || own.port.to_string()),
            [] => Err(CommandFailure {
                text: format!("{name} has no service port"),
                code: status::HAS_DIAGNOSTICS,
            }),
        }
    }
}

fn table(ports: &[ServicePort]) -> String {
    let mut rows = vec![vec!["Service".to_owned(), "Port".to_owned()]];
    rows.extend(ports.iter().map(|row| vec![row.service.clone(), row.port.to_string()]));

    output::columns(&rows)
}

/// Reserves a port for a service, or with 0 any free port.
pub async fn reserve(client: &Client, service: &str, port: u16) -> Result<PortReservation, String> {
    let response = client.put(&path(ROUTE, service), &Query::new().with("port", port), "").await;

    response.and_then(|response| response.parse()).map_err(|error| {
        format!("Error reserving a service port for {service}: {}", status::reason(error))
    })
}

async fn release(client: &Client, service: &str) -> Result<(), String> {
    let response = client.request(Method::DELETE, &path(ROUTE, service), &Query::new(), "").await;

    response.map(drop).map_err(|error| {
        format!("Error releasing the service port of {service}: {}", status::reason(error))
    })
}

/// Undoes a reservation whose registration has failed. A port that the service had before stays.
pub async fn cancel(client: &Client, service: &str, reservation: Option<PortReservation>) {
    if reservation.is_some_and(|reservation| reservation.is_new)
        && let Err(error) = release(client, service).await
    {
        output::eprint(&error);
    }
}
