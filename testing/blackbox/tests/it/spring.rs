//! A Spring Boot application with the settings of `other-programs.md` registers itself, finds another service, and reads
//! its properties from keys.
//!
//! Spring Cloud Consul queries one prefix after the other by blocking queries of 55 s, and most of these prefixes have
//! no keys. It sees a change in time only if a write near an empty prefix wakes the query for it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::invited::{Founder, block_of_program};
use blackbox::server::{Launch, Process};
use blackbox::tools::{find, installed, require};
use blackbox::wait::{SOON, until};

/// For the start of Java with Spring, on a busy machine.
const START: Duration = Duration::from_secs(120);

const GREETING: &str = "/v1/kv/config/orders/greeting";

#[test]
#[ignore = "full tier: other programs"]
fn a_spring_boot_application_sees_a_changed_property() -> Result<()> {
    let server = Launch::in_trio(0).start()?;
    let mut http = server.client();
    http.put_ok(GREETING, "ahoy")?;

    Application::start(server.http, "")?.sees_changes(&mut http)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_spring_boot_application_needs_only_the_policy_of_the_manual() -> Result<()> {
    let founder = Founder::init(&[])?;
    let invited = founder.invite_with_policy(&block_of_program("Spring", 1)?)?;
    let agent = invited.start()?;

    founder.client().put_ok(GREETING, "ahoy")?;
    for port in [1001, 1002] {
        let id = format!("-id=stock-{port}");
        let port = format!("-port={port}");
        founder.operator.output(&["services", "register", "-name=stock", &id, &port])?;
    }

    let application = Application::start(agent.http, &invited.services_token()?)?;
    application.sees_changes(&mut founder.client())?;
    application.responds("/stock", "found [1001, 1002], chosen [1001, 1002]")?;

    let found = founder.operator.output(&["services", "find", "orders", "-wait=1m"])?;
    ensure!(found.trim() == application.address.to_string(), "{found}");

    founder.operator.output(&["drain", "stock-1001@s1"])?;
    application.responds("/stock", "found [1002], chosen [1002]")?;

    founder.server.kill()?;
    eventually("an agent without a leader", || {
        let response = agent.client().get("/v1/status/leader")?;
        ensure!(response.status != 200 || response.json()? == "", "{}", response.text());
        Ok(())
    })?;
    application.responds("/stock", "found [1002], chosen [1002]")?;
    application.responds("/actuator/health", r#""status":"UP""#)
}

/// `Settings.java` with the `application.yml` of the manual.
struct Application {
    process: Process,
    address: SocketAddr,
}

impl Application {
    /// Starts it, and waits until it has read its first greeting.
    fn start(agent: SocketAddr, token: &str) -> Result<Application> {
        require(&["java", "javac"]);
        let libraries = installed("java").join("lib/*");
        let address = SocketAddr::from(([127, 0, 0, 1], testkit::reserve_port()));

        let launch = Launch::bare(&["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
            .program(&find("java").context("it is present")?)
            .args(&[libraries, workspace().join("testing/clients/java/Settings.java")])
            .args(&[
                format!("--server.address={}", address.ip()),
                format!("--server.port={}", address.port()),
                format!("--spring.cloud.consul.host={}", agent.ip()),
                format!("--spring.cloud.consul.port={}", agent.port()),
                format!("--spring.cloud.consul.discovery.ip-address={}", address.ip()),
                "--spring.cloud.consul.discovery.health-check-interval=1s".to_owned(),
            ])
            .env("SPRING_CLOUD_CONSUL_TOKEN", token);
        std::fs::write(launch.dir().join("application.yml"), block_of_program("Spring", 0)?)?;

        let application = Application { process: launch.spawn()?, address };
        application.prints("greeting is ahoy", START)?;
        Ok(application)
    }

    fn sees_changes(&self, writer: &mut Http) -> Result<()> {
        // The second change is made when the application has waited for all of its prefixes once.
        for greeting in ["moin", "servus"] {
            writer.put_ok(GREETING, greeting)?;
            self.prints(&format!("greeting is {greeting}"), SOON)?;
        }
        Ok(())
    }

    fn prints(&self, line: &str, limit: Duration) -> Result<()> {
        until("the application's output", limit, || contains(&self.process.output(), &[line]))
    }

    fn responds(&self, path: &str, expected: &str) -> Result<()> {
        let responded = until(path, SOON, || {
            let (body, _status) = blackbox::tools::curl(self.address, path, &[])?;
            contains(&body, &[expected])
        });

        responded.with_context(|| self.process.output())
    }
}
