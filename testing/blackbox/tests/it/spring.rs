//! A Spring Boot application reads its properties from keys, and sees changes while it runs.
//!
//! Spring Cloud Consul queries one prefix after the other by blocking queries of 55 s, and most of these prefixes have
//! no keys. It sees a change in time only if a write near an empty prefix wakes the query for it.

use std::time::Duration;

use anyhow::{Context, Result};
use blackbox::binary::workspace;
use blackbox::expect::contains;
use blackbox::server::{Launch, Process};
use blackbox::tools::{find, require};
use blackbox::wait::{SOON, until};

/// For the start of Java with Spring, on a busy machine.
const START: Duration = Duration::from_secs(120);

#[test]
#[ignore = "full tier: other programs"]
fn a_spring_boot_application_sees_a_changed_property() -> Result<()> {
    sees_changes(&Launch::in_trio(0))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_spring_boot_application_sees_it_through_a_client_agent() -> Result<()> {
    sees_changes(&Launch::in_trio(2))
}

fn sees_changes(launch: &Launch) -> Result<()> {
    require(&["java", "javac"]);
    let libraries = blackbox::tools::installed("java");
    let server = launch.start()?;
    let mut http = server.client();
    http.put_ok("/v1/kv/config/shore/greeting", "ahoy")?;

    let application = Launch::bare(&["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
        .program(&find("java").context("it is present")?)
        .args(&[libraries.join("lib/*"), workspace().join("testing/clients/java/Settings.java")])
        .args(&["--spring.application.name=shore", "--spring.config.import=consul:"])
        .args(&["--spring.main.web-application-type=none"])
        .args(&[format!("--spring.cloud.consul.host={}", server.http.ip())])
        .args(&[format!("--spring.cloud.consul.port={}", server.http.port())])
        .spawn()?;
    prints(&application, "greeting is ahoy", START)?;
    // The second change is made when the application has waited for all of its prefixes once.
    for greeting in ["moin", "servus"] {
        http.put_ok("/v1/kv/config/shore/greeting", greeting)?;
        prints(&application, &format!("greeting is {greeting}"), SOON)?;
    }
    Ok(())
}

fn prints(application: &Process, line: &str, limit: Duration) -> Result<()> {
    until("the application's output", limit, || contains(&application.output(), &[line]))
}
