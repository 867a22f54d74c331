//! `/v1/health/service`, as a plain read and as a blocking query.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use blackbox::http::{Http, Response};
use blackbox::wait::let_pass;
use serde_json::Value;

use super::held::Held;
use super::{Endpoints, PAUSE, patient_client};
use crate::background::repeat;
use crate::cast::Service;
use crate::chronicle::Answer;
use crate::site::{Machine, Token};
use crate::stage::Stage;

/// Longer than a day, so that a query which misses a change does not catch up by its timeout.
const WAIT: Duration = Duration::from_secs(300);

pub(super) fn read(stage: Stage, service: Service) -> Endpoints {
    endpoints(&request(stage, &mut patient_client(), service, "")?)
}

pub(super) fn weights(stage: Stage, service: Service) -> Result<BTreeSet<u16>> {
    let rows = request(stage, &mut Machine::local_client(), service, "")?.json()?;
    let mut weights = BTreeSet::new();

    for row in rows.as_array().context("the response is no list")? {
        let weight = row["Service"]["Weights"]["Passing"].as_u64().unwrap_or(0);
        weights.insert(weight.try_into()?);
    }

    Ok(weights)
}

/// Follows a service as Consul's documentation prescribes, with stale reads like consul-template's.
pub(super) fn watch(stage: Stage, held: &Held) -> Result<()> {
    let service = held.services[0];
    let mut client = Machine::local_client().timeout(2 * WAIT);
    let mut index = 0;

    repeat(Duration::ZERO, || {
        let parameters = format!("&stale&wait={}s&index={index}", WAIT.as_secs());

        match request(stage, &mut client, service, &parameters) {
            Ok(response) => {
                held.replace(service, endpoints(&response).into());

                // An index that goes backwards must be reset.
                let next = response.index().unwrap_or(0);
                index = if next < index { 0 } else { next };
            }
            Err(error) => {
                held.replace(service, Answer::Failed(format!("{error:#}")));
                index = 0;
                let_pass(PAUSE);
            }
        }
        Ok(())
    })
}

fn request(
    stage: Stage,
    client: &mut Http,
    service: Service,
    parameters: &str,
) -> Result<Response> {
    let path = format!("/v1/health/service/{service}?passing{parameters}");
    let token = stage.site.secret(Token::Reader);

    client.send_with("GET", &path, &[("X-Consul-Token", &token)], b"")?.expect_status(200)
}

fn endpoints(response: &Response) -> Endpoints {
    let rows = response.json()?;
    rows.as_array().context("the response is no list")?.iter().map(endpoint).collect()
}

/// The endpoint of an entry of `/v1/health/service`.
pub fn endpoint(row: &Value) -> Result<SocketAddr> {
    let addresses = [&row["Service"]["Address"], &row["Node"]["Address"]];
    let address = addresses.into_iter().filter_map(Value::as_str).find(|text| !text.is_empty());
    let port = row["Service"]["Port"].as_u64().context("a row has no port")?;

    Ok(SocketAddr::new(address.context("a row has no address")?.parse()?, port.try_into()?))
}
