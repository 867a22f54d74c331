//! What stays and what is reported when a source fails, or when it returns invalid values.

use anyhow::{Result, ensure};
use blackbox::addresses::{ClosedPort, own_loopback};
use blackbox::server::Launch;
use blackbox::tools;
use blackbox::wait::{SOON, until};
use fakes::{Fault, Marathon, Mesos};
use serde_json::{Value, json};

use super::{Recorded, becomes, blocks, report, wait_for_diagnostic};

/// The same launch with a system resolver that reads /etc/hosts only, so that no query leaves this machine.
fn without_dns(launch: Launch) -> Result<Launch> {
    let file = launch.dir().join("nsswitch.conf");
    std::fs::write(&file, "hosts: files\n")?;
    let mount = format!("mount --bind {} /etc/nsswitch.conf && exec \"$0\" \"$@\"", file.display());
    let unshare: &[&str] = match nix::unistd::geteuid().is_root() {
        true => &["unshare", "--mount"],
        false => &["unshare", "--mount", "--map-root-user"],
    };
    let words = [unshare, &["sh", "-c", &mount]].concat();
    Ok(launch.under(&words.into_iter().map(str::to_owned).collect::<Vec<_>>()))
}

#[test]
#[ignore = "full tier: other programs"]
fn an_app_without_ports_and_a_host_without_an_address_do_not_affect_other_tasks() -> Result<()> {
    let marathon = Marathon::recorded(60)?;
    let host = "agent.invalid";
    marathon.edit(|apps| {
        for app in apps.iter_mut() {
            match app["id"].as_str() {
                Some("/redis-tutorial") => {
                    app["portDefinitions"] = json!([]);
                    app["tasks"][0]["ports"] = json!([]);
                    app["tasks"][0]["servicePorts"] = json!([]);
                }
                Some("/nginx2") => app["tasks"][0]["host"] = json!(host),
                _ => {}
            }
        }
    });
    let launch = Launch::dev().hcl(&blocks(Some(&marathon), &[]));
    let server = without_dns(launch)?.start()?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    wait_for_diagnostic(&server, "marathon", &[host, "/nginx2"])?;
    // DNS may follow the HTTP API a moment later.
    until("the address without a port", SOON, || {
        server.dig("redis-tutorial.marathon.mesos")?.has_data(&["10.0.1.95"])
    })?;
    ensure!(server.dig("_redis-tutorial._tcp.marathon.mesos SRV")?.answer.is_empty(), "no port");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn an_invalid_value_does_not_affect_other_tasks() -> Result<()> {
    // A field of nginx2's task, its value, and a part of the diagnostic, which is empty if the value is not used.
    let wrong: &[(&str, Value, &str)] = &[
        ("/ports/0", json!(70000), "70000 is no port"),
        ("/ports/0", json!(-1), "-1 is no port"),
        ("/ports/0", json!("80"), "cannot be read"),
        ("/ports", json!({ "0": 80 }), "cannot be read"),
        ("/host", json!(17), "cannot be read"),
        ("/host", json!("a b\n<script>"), "no host name"),
        ("/id", json!(""), "it has no id"),
        ("/id", json!(null), "cannot be read"),
        ("/healthCheckResults", json!([{ "alive": "perhaps" }]), "cannot be read"),
        ("/startedAt", json!("yesterday"), ""),
        ("/ipAddresses", json!([{ "ipAddress": "300.1.1.1" }]), ""),
        ("/servicePorts", json!([null]), ""),
    ];
    for (seed, (field, value, diagnostic)) in (100..).zip(wrong) {
        let marathon = Marathon::recorded(seed)?;
        marathon.edit(|apps| {
            let app = apps.iter_mut().find(|app| app["id"] == "/nginx2").expect("recorded");
            *app["tasks"][0].pointer_mut(field).expect("a field of the task") = value.clone();
        });
        let launch = Launch::dev().hcl(&blocks(Some(&marathon), &[]));
        let server = without_dns(launch)?.start()?;
        becomes(&server, "redis", &["192.168.59.3:31379"])?;
        becomes(&server, "nginx1", &["192.168.59.2:31575"])?;
        match *diagnostic {
            "" => becomes(&server, "nginx2", &["192.168.59.2:31270"])?,
            words => drop(wait_for_diagnostic(&server, "marathon", &["/nginx2", words])?),
        }
    }
    Ok(())
}

#[test]
fn any_node_of_marathon_is_enough_and_one_that_is_down_is_skipped() -> Result<()> {
    let marathon = Marathon::recorded(35)?;
    let standby = marathon.standby(36)?;
    let closed = ClosedPort::reserve()?;
    let urls = format!("[\"http://{}\", \"http://{}\"]", closed.addr, standby.addr);
    let block = blocks(Some(&marathon), &[]).replace(&format!("[{:?}]", marathon.url()), &urls);
    let server = Launch::dev().hcl(&block).start()?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    marathon.edit(|apps| apps.retain(|app| app["id"] != "/redis"));
    marathon.send(json!({ "eventType": "app_terminated_event", "appId": "/redis" }));
    becomes(&server, "redis", &[])
}

/// Checks that reads of Marathon with this fault remove nothing, and that the first one without it is applied.
fn survives(seed: u64, fault: Fault) -> Result<()> {
    let recorded = Recorded::start(seed)?;
    let marathon = &recorded.marathon;
    let event = "scheduler_reregistered_event";
    let reads = || marathon.http.requests("/v2/apps") + marathon.http.requests("/v2/apps/redis");
    // A read can begin at any time, and none follows while one does not end.
    let before = reads();
    marathon.http.fault("/v2/apps", fault);
    marathon.edit(|apps| {
        apps.retain(|app| app["id"] != "/nginx2");
        let redis = apps.iter_mut().find(|app| app["id"] == "/redis").expect("it is recorded");
        redis["tasks"][0]["ports"] = json!([31380]);
    });
    marathon.send(json!({ "eventType": event, "master": "" }));
    until("another read", SOON, || {
        ensure!(reads() > before, "none after {event}");
        Ok(())
    })?;
    until("the failure is reported", 6 * SOON, || {
        let report = recorded.report("marathon")?;
        ensure!(report["Complaints"].as_array().is_some_and(|all| !all.is_empty()), "{report}");
        Ok(())
    })?;
    recorded.becomes("nginx2", &["192.168.59.2:31270"])?;
    recorded.becomes("redis", &["192.168.59.3:31379"])?;
    marathon.http.heal();
    recorded.becomes("redis", &["192.168.59.3:31380"])
}

#[test]
fn credentials_are_sent_and_missing_ones_are_reported() -> Result<()> {
    let marathon = Marathon::recorded(84)?;
    let mesos = Mesos::recorded(85)?;
    // The user `rutter` with the password `a secret`.
    marathon.http.require("Basic cnV0dGVyOmEgc2VjcmV0");
    mesos.http.require("Basic cnV0dGVyOmEgc2VjcmV0");
    let without = blocks(Some(&marathon), &[&mesos]);
    let server = Launch::dev().hcl(&without).start()?;
    wait_for_diagnostic(&server, "marathon", &["401"])?;
    wait_for_diagnostic(&server, "mesos", &["401"])?;
    let launch = Launch::dev();
    let file = launch.dir().join("password");
    std::fs::write(&file, "a secret\n")?;
    let login =
        format!("user = \"rutter\" password_file = {:?} resync", file.display().to_string());
    let server = launch.hcl(&without.replace("resync", &login)).start()?;
    becomes(&server, "broker-0", &["192.168.59.2:9092"])?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    let output = server.process.output();
    ensure!(!output.contains("a secret") && !output.contains("cnV0dGVy"), "{output}");
    Ok(())
}

#[test]
fn a_list_of_apps_that_is_cut_removes_nothing() -> Result<()> {
    survives(80, Fault::Cut { after: 9000 })
}

#[test]
#[ignore = "full tier: slow"]
fn a_list_of_apps_that_never_ends_removes_nothing() -> Result<()> {
    survives(82, Fault::Endless)
}

#[test]
fn a_master_that_still_recovers_its_agents_removes_nothing() -> Result<()> {
    let first = Mesos::recorded(90)?;
    let second = Mesos::recorded(91)?;
    let server = Launch::dev().hcl(&blocks(None, &[&first, &second])).start()?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    let lost = "d34d0b5b-c3b1-4020-9bb2-bb8582252bf3-S2";
    let port = "[31271-31271]";
    second.edit(|state| {
        // The agent S2 has not registered again, and so its tasks are unknown; another task is new.
        let agents = state["slaves"].as_array_mut().expect("a list");
        let recovered: Vec<Value> = agents.extract_if(.., |agent| agent["id"] == lost).collect();
        state["recovered_slaves"] = json!(recovered);
        let tasks = state["frameworks"][0]["tasks"].as_array_mut().expect("a list");
        tasks.retain(|task| task["slave_id"] != lost);
        let nginx2 =
            tasks.iter_mut().find(|task| task["name"] == "nginx2").expect("it is recorded");
        nginx2["resources"]["ports"] = json!(port);
        nginx2["discovery"]["ports"]["ports"][0]["number"] = json!(31271);
    });
    first.follow(&second);
    becomes(&server, "nginx2", &["192.168.59.2:31271"])?;
    becomes(&server, "redis", &["192.168.59.3:31379"])
}

#[test]
#[ignore = "full tier: other programs"]
fn silence_keeps_the_last_set_with_its_age_and_a_mass_loss_is_held() -> Result<()> {
    // With an address of its own, so that no other test takes its port while it is closed.
    let marathon = Marathon::recorded_at((own_loopback(), 0).into(), 95)?;
    let address = marathon.http.addr;
    let mesos = Mesos::recorded(96)?;
    let server = Launch::dev().hcl(&blocks(Some(&marathon), &[&mesos])).start()?;
    becomes(&server, "broker-0", &["192.168.59.2:9092"])?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    for kind in ["marathon", "mesos"] {
        until("both sources were read", SOON, || {
            let report = report(&server, kind)?;
            ensure!(report["InCatalog"].as_u64().is_some_and(|rows| rows > 0), "{report}");
            Ok(())
        })?;
    }
    drop((marathon, mesos));
    for kind in ["marathon", "mesos"] {
        until("the failure is reported", SOON, || {
            let report = report(&server, kind)?;
            ensure!(report["Complaints"].as_array().is_some_and(|all| !all.is_empty()), "{report}");
            ensure!(report["AgeSeconds"].as_f64().is_some_and(|age| age > 0.0), "{report}");
            Ok(())
        })?;
    }
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    let names = tools::dig(server.dns, "redis-tutorial.marathon.mesos")?;
    ensure!(names.data() == ["10.0.1.95"], "{names:?}");
    // Marathon returns and lists a single app. Nothing reports that the others have ended.
    let marathon = until("its port", SOON, || Marathon::recorded_at(address, 97))?;
    marathon.edit(|apps| apps.retain(|app| app["id"] == "/redis"));
    until("most instances are held", 2 * SOON, || {
        let report = report(&server, "marathon")?;
        ensure!(report["Held"].as_u64().is_some_and(|held| held >= 5), "{report}");
        Ok(())
    })?;
    becomes(&server, "nginx2", &["192.168.59.2:31270"])
}
