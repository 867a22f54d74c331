//! The rules of `docs/protocols/sources.md`, which every source keeps. A new one needs a system in `fakes::systems`, and its
//! name in `contract!`.

mod leases;
mod scenarios;
pub mod stage;

use anyhow::{Result, ensure};
use blackbox::server::{Launch, Server};
use fakes::systems::State::Ready;
use fakes::systems::{self, tasks};
use serde_json::json;
use stage::{Stage, Weather, report, serves, with_source};

macro_rules! contract {
    ($($kind:ident $(with $lease:ident)?,)*) => {
        const KINDS: &[&str] = &[$(stringify!($kind)),*];

        $(mod $kind {
            scenarios!($kind in Calm);

            mod interrupted {
                scenarios!($kind in Interrupted);
            }

            $(mod $lease {
                rules_of_leases!($kind);
            })?
        })*
    };
}

macro_rules! scenarios {
    ($kind:ident in $weather:ident) => {
        scenarios!(
            $kind in $weather:
            a_part_fails_alone_also_after_a_restart
            a_source_that_hangs_is_not_current_and_recovers
            a_confirmed_end_is_not_held_even_if_its_event_is_lost
            a_rollout_with_events_never_empties_the_service
            a_rollout_without_events_never_empties_the_service
            two_things_with_one_name_are_reported
        );
    };
    ($kind:ident in $weather:ident: $($scenario:ident)*) => {
        $(#[test]
        #[ignore = "full tier: slow"]
        fn $scenario() -> anyhow::Result<()> {
            use crate::source_contract::{Weather, play, scenarios};

            play(stringify!($kind), Weather::$weather, scenarios::$scenario)
        })*
    };
}

macro_rules! rules_of_leases {
    ($kind:ident) => {
        rules_of_leases!(
            $kind:
            a_failing_holder_is_reported_everywhere_and_hands_over
            rows_without_a_holder_age_and_can_be_removed
        );
    };
    ($kind:ident: $($rule:ident)*) => {
        $(#[test]
        #[ignore = "full tier: slow"]
        fn $rule() -> anyhow::Result<()> {
            crate::source_contract::leases::$rule(stringify!($kind))
        })*
    };
}

contract! {
    docker,
    ecs with lease,
    file,
    kubernetes with lease,
    marathon with lease,
    mesos with lease,
}

/// Only in these systems does a task refer to a definition that can change while it runs.
mod with_definitions {
    mod ecs {
        scenarios!(ecs in Interrupted: a_task_keeps_the_definition_that_started_it);
    }

    mod marathon {
        scenarios!(marathon in Interrupted: a_task_keeps_the_definition_that_started_it);
    }
}

fn play(
    kind: &'static str,
    weather: Weather,
    scenario: fn(&mut Stage) -> Result<()>,
) -> Result<()> {
    let mut stage = Stage::new(kind, weather)?;

    scenario(&mut stage)?;
    stage.end_step()
}

#[test]
fn every_source_is_under_the_contract() -> Result<()> {
    let process = Launch::dev().hcl(r#"source "?" "a" {}"#).spawn()?;
    let output = process.wait_for_output(&["marathon"])?;
    let named = output.lines().find_map(|line| line.split_once("there are ")).unwrap_or_default().1;
    let named: Vec<_> = named
        .split(|it: char| !it.is_ascii_lowercase())
        .filter(|it| !["", "and"].contains(it))
        .collect();
    ensure!(named == KINDS, "{output}");
    KINDS.iter().try_for_each(|kind| systems::start(kind).map(drop))
}

#[test]
#[ignore = "full tier: slow"]
fn a_server_that_hangs_is_left_for_the_next() -> Result<()> {
    for kind in ["marathon", "mesos"] {
        let mut first = systems::start(kind)?;
        let mut second = systems::start(kind)?;
        first.apply(&tasks("web", 0..1, Ready));
        second.apply(&tasks("web", 0..2, Ready));
        let keys = first.keys(1);
        let more = second.keys(1);
        let keys =
            keys.replace(']', &format!(", {}]", more.split(['[', ']']).nth(1).unwrap_or_default()));
        let server =
            Launch::dev().hcl(&format!(r#"source "{kind}" "main" {{ {keys} }}"#)).start()?;
        serves(&server, "web", 0..1)?;
        first.hang(true);
        serves(&server, "web", 0..2)?;
    }
    Ok(())
}

#[test]
fn an_address_at_which_nothing_can_listen_is_reported() -> Result<()> {
    let launch = Launch::dev().hcl(r#"source "file" "main" { path = "list" }"#);
    std::fs::write(launch.dir().join("list"), "web 224.0.0.1:80")?;
    let server = launch.start()?;
    report(&server, |it| it["Complaints"] != json!([]))?;
    for command in [&["sources"][..], &["doctor"], &["why", "web"]] {
        let ran = server.cli().run(command)?;
        ensure!(ran.out.contains("224.0.0.1 is the address of a group"), "{ran:?}");
    }
    Ok(())
}

#[test]
fn a_container_is_in_the_api_of_its_agent_and_stays_in_maintenance_over_a_restart() -> Result<()> {
    let mut system = systems::start("docker")?;
    system.apply(&tasks("web", 0..2, Ready));
    let launch = with_source(Launch::durable(), "docker", &system.keys(1));
    let id = "n1:task0:31000";
    let server = launch.start()?;
    serves(&server, "web", 0..2)?;
    let health = |server: &Server, status| {
        server.client().get("/v1/agent/health/service/name/web")?.expect_status(status).map(drop)
    };
    ensure!(server.client().get_json("/v1/agent/services")?[id]["Port"] == 31000);
    ensure!(server.client().get_json(&format!("/v1/agent/service/{id}"))?["Service"] == "web");
    server.client().put(&format!("/v1/agent/service/deregister/{id}"), "")?.expect_status(404)?;
    health(&server, 200)?;
    server.cli().output(&["maint", "-enable", "-service", id, "-reason=moving"])?;
    server.kill()?;

    system.apply(&tasks("web", 2..3, Ready));
    let server = launch.start()?;
    serves(&server, "web", 1..3)?;
    health(&server, 503)?;
    ensure!(server.cli().output(&["maint"])?.contains("moving"));
    server.cli().output(&["maint", "-disable", "-service", id])?;
    serves(&server, "web", 0..3)
}
