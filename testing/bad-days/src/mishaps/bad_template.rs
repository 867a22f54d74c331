//! An operator misspells a word in a template of the HAProxy sink, and corrects it later.
//!
//! One site works before the mistake, and another is published while it lasts. On every other day the operator first
//! tries whether a restart of the agent helps.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use blackbox::http::Http;
use blackbox::wait::let_pass;
use nix::sys::signal::Signal;

use super::{Mishap, Scene};
use crate::cast::{Node, Template, Website};
use crate::chronicle::Trouble;
use crate::site::{HAPROXY_TEMPLATES, Site};
use crate::world::websites::{self, Labels};

pub(super) static MISHAP: Mishap = Mishap::new("bad-template", befall);

/// The port of HAProxy's statistics and signals.
const ADMIN_PORT: u16 = 9090;

/// Makes the sink read its templates again.
const SIGNAL_PATH: &str = "/_mlb_signal/hup";

/// HAProxy passes a signal on to the agent, which may be paused.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);

fn befall(scene: &mut Scene) -> Result<()> {
    let template = scene.dice.pick(&Template::ALL);

    websites::publish(scene.stage(), Website::Blog, "blog-1", &Labels::of(Website::Blog))?;
    let_pass(scene.dice.seconds(3..6));

    let _trouble = scene.begin(Trouble::BadTemplate(template));
    let endured = edit(scene.site, template, "timeuot").and_then(|()| endure(scene));

    // The template is corrected even if a step was refused, or the rest of the day would not be calm.
    let corrected = edit(scene.site, template, "timeout");
    endured.and(corrected)
}

fn endure(scene: &mut Scene) -> Result<()> {
    let_pass(scene.dice.seconds(2..5));

    if scene.dice.one_in(2) {
        let _trouble = scene.begin(Trouble::Left(Node::Edge));
        let _outage = scene.site.machine(Node::Edge).end(Signal::SIGTERM)?;
    }

    // A new service needs a new file for HAProxy, which the sink must render from the last good templates.
    websites::publish(scene.stage(), Website::Kiosk, "kiosk-1", &Labels::of(Website::Kiosk))?;

    scene.hold();
    Ok(())
}

/// Writes a template with this spelling of the keyword `timeout`, and signals the sink as the manual says.
fn edit(site: &Site, template: Template, keyword: &str) -> Result<()> {
    let text = match template {
        Template::BackendHead => format!(
            "\nbackend {{backend}}\n  balance {{balance}}\n  mode {{mode}}\n  {keyword} server 77s\n"
        ),
        Template::HttpFrontendHead => format!(
            "\nfrontend marathon_http_in\n  bind *:80\n  mode http\n  {keyword} client 77s\n"
        ),
    };

    let edge = site.machine(Node::Edge);
    edge.replace_file(HAPROXY_TEMPLATES, template.file_name(), &text)?;

    site.persist_at_edge(SIGNAL_PATH, || {
        let admin = SocketAddr::from((Ipv4Addr::LOCALHOST, ADMIN_PORT));
        let mut client = Http::new(admin).timeout(SIGNAL_TIMEOUT);
        let token = site.management_token();

        let response = client.send_with("GET", SIGNAL_PATH, &[("X-Consul-Token", &token)], b"")?;
        response.expect_status(200).map(drop)
    })
}
