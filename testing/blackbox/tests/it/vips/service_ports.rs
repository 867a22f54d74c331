//! The static service ports of Marathon's apps on `localhost`.

use super::*;
use blackbox::expect::contains;
use blackbox::tasks::Apps;
use blackbox::tools::run;
use fakes::Agent;

const NGINX: &[&str] = &["curl", "nginx"];

fn start() -> Result<(Apps, Server)> {
    let agents = [2, 3].map(|last| Agent::at([192, 168, 59, last]));
    let apps = Apps::start("127.0.0.1:0".parse()?, agents.into())?;
    let source = format!("source \"marathon\" \"main\" {{ urls = [{:?}] }}", apps.marathon.url());
    let server = with_sink(Launch::dev(), "service_ports = true").hcl(&source).start()?;
    Ok((apps, server))
}

/// Posts an app, and returns its service port.
fn post(apps: &Apps, id: &str, port: u16) -> Result<u64> {
    let mappings = json!([{ "containerPort": 80, "hostPort": 0, "servicePort": port }]);
    let docker = json!({ "image": "nginx", "network": "BRIDGE", "portMappings": mappings });
    let app = json!({
        "id": id, "container": { "type": "DOCKER", "docker": docker },
        "healthChecks": [{ "protocol": "HTTP", "path": "/" }],
    });
    let posted = apps.post(&app.to_string())?;
    let port = posted["container"]["portMappings"][0]["servicePort"].as_u64();
    port.or(posted["ports"][0].as_u64()).with_context(|| format!("no service port: {posted}"))
}

fn page(port: u64) -> Result<String> {
    run(&["curl", "-sS", "--fail", "--noproxy", "*", &format!("localhost:{port}")])
}

fn serves(port: u64, task: &str) -> Result<()> {
    until(&format!("{task} at {port}"), SOON, || contains(&page(port)?, &[task]))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_service_port_leads_to_the_app_wherever_it_moves() -> Result<()> {
    on_own_machine(NGINX, || {
        let (apps, server) = start()?;
        let port = post(&apps, "nginx2", 10_000)?;
        let before = apps.new_tasks("/nginx2", 1, &[])?;
        serves(port, &before[0].id)?;
        apps.cluster.kill(&before[0].id)?;
        let after = apps.new_tasks("/nginx2", 1, &before)?;
        let moved = blackbox::tasks::endpoints(&after);
        until("the new task", SOON, || {
            ensure!(blackbox::tasks::by_http(&server, "nginx2")? == moved);
            converge(&server)
        })?;
        ensure!(page(port)?.contains(&after[0].id), "the next request succeeds, without a retry");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_assigned_port_works_and_a_taken_one_is_a_diagnostic_for_the_later_app() -> Result<()> {
    on_own_machine(NGINX, || {
        let (apps, server) = start()?;
        let port = post(&apps, "first", 0)?;
        let first = apps.new_tasks("/first", 1, &[])?;
        serves(port, &first[0].id)?;
        let _taken = TcpListener::bind("0.0.0.0:15000")?;
        post(&apps, "blocked", 15_000)?;
        post(&apps, "duplicate", port.try_into()?)?;
        faults::wait_for_diagnostic(
            &server,
            &["app /blocked at 127.0.0.1:15000", "app /duplicate: /first has"],
        )?;
        for _ in 0..4 {
            ensure!(page(port)?.contains(&first[0].id));
        }
        Ok(())
    })
}
