//! The visitors of web sites and routes. Unlike the other clients of the proxies, they record every single request.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;

use super::proxies;
use crate::background::repeat;
use crate::chronicle::{Entrance, Visit};
use crate::stage::Stage;

/// Short enough to notice a port that is closed only from one reload to the next.
const PAUSE: Duration = Duration::from_millis(100);

/// Several times the longest stall of a day that is judged, so that a busy machine loses no request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Requests the page behind an entrance for the rest of the day. The thread must be in the network of the proxy.
pub(super) fn keep_visiting(
    stage: Stage,
    entrance: &Entrance,
    record: impl Fn(Visit),
) -> Result<()> {
    repeat(PAUSE, || {
        let asked = stage.diary.now();
        let page = fetch_page(entrance).map_err(|error| format!("{error:#}"));

        record(Visit { entrance: entrance.clone(), span: stage.diary.since(asked), page });
        Ok(())
    })
}

fn fetch_page(entrance: &Entrance) -> Result<String> {
    let (host, port) = match entrance {
        Entrance::Host(name) => (name.as_str(), 80),
        Entrance::Port(port) => ("localhost", *port),
    };
    let proxy = SocketAddr::from((Ipv4Addr::LOCALHOST, port));

    let response = proxies::request_host(proxy, host, TIMEOUT)?;
    Ok(response.expect_status(200)?.text())
}
