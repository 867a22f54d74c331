//! Events of EventBridge, from a queue and by HTTP.

use blackbox::expect::has_field;
use blackbox::tools::curl;
use fakes::ecs::CallFault;

use super::*;

/// After its first poll, such a source learns of changes by events only.
const NO_POLLS: &str = r#"interval = "1h" push_interval = "1h""#;

fn queue(ecs: &Ecs) -> String {
    format!(r#"queue_url = "{}/123456789012/events""#, ecs.url())
}

/// Sends messages, and waits until the source has deleted them.
fn send(ecs: &Ecs, messages: &[&Value]) -> Result<()> {
    messages.iter().for_each(|message| ecs.account().send(message));
    wait("an empty queue", || {
        ensure!(ecs.account().queue.is_empty(), "it has messages");
        Ok(())
    })
}

/// A server that accepts events by HTTP with the secret `open`.
pub fn with_secret(ecs: &Ecs, keys: &str) -> Result<Server> {
    let launch = Launch::dev();
    let file = launch.dir().join("secret");
    std::fs::write(&file, "open\n")?;
    with_source(launch, &ecs.url(), &format!("{keys} events_secret_file = {file:?}")).start()
}

/// The body and the status of the response to an event.
pub fn post(server: &Server, name: &str, login: [&str; 2], event: &str) -> Result<(String, u16)> {
    curl(
        server.http,
        &format!("/v1/sources/ecs/{name}/events"),
        &[login[0], login[1], "--data-binary", event],
    )
}

pub const SECRET: [&str; 2] = ["--header", "X-Rutter-Secret: open"];

#[test]
#[ignore = "full tier: the AWS SDK"]
fn old_and_repeated_events_change_nothing() -> Result<()> {
    let ecs = web(3)?;
    let old = ecs.account().change("t1", "lastStatus", "PENDING");
    ecs.account().change("t1", "lastStatus", "RUNNING");
    let server =
        with_source(Launch::dev(), &ecs.url(), &format!("{NO_POLLS} {}", queue(&ecs))).start()?;
    web_has(&server, &[1, 2, 3])?;

    // The last event shows when the others have been applied.
    let running = ecs.account().event("t2");
    let stopped = ecs.account().change("t2", "lastStatus", "STOPPED");
    ecs.account().task("web", "t4", "10.0.0.4");
    let new = json!({ "Type": "Notification", "Message": ecs.account().event("t4").to_string() });
    send(&ecs, &[&old, &stopped, &stopped, &running, &new, &new])?;
    web_has(&server, &[1, 3, 4])?;
    reports(&server, "InCatalog", 3)?;
    ensure!(ecs.account().calls_of("ListTasks") == 1, "no poll has helped");
    Ok(())
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_poll_repairs_lost_events() -> Result<()> {
    let ecs = web(2)?;
    let server = start(&ecs, &format!(r#"push_interval = "200ms" {}"#, queue(&ecs)))?;
    web_has(&server, &[1, 2])?;
    more_calls(&ecs, "ReceiveMessage", 2)?;
    ecs.account().tasks.remove("t1");
    ecs.account().task("web", "t3", "10.0.0.3");
    web_has(&server, &[2, 3])?;
    ecs.account().change("t2", "healthStatus", "UNHEALTHY");
    web_has(&server, &[3])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn an_event_takes_a_task_out_of_use_before_it_has_stopped() -> Result<()> {
    let ecs = web(2)?;
    let server = with_secret(&ecs, NO_POLLS)?;
    web_has(&server, &[1, 2])?;
    let event = ecs.account().change("t1", "desiredStatus", "STOPPED");
    ensure!(post(&server, "prod", SECRET, &event.to_string())?.1 == 200);
    web_has(&server, &[2])?;

    // A new service, with the secret as SNS sends it.
    ecs.account().service("api", "awsvpc");
    ecs.account().task("api", "a1", "10.0.1.1")["tags"] =
        json!([{ "key": "discovery.service", "value": "tagged" }]);
    let event = ecs.account().event("a1");
    ensure!(post(&server, "prod", ["--user", "sns:open"], &event.to_string())?.1 == 200);
    resolves(&server, "tagged.prod.local A", &["10.0.1.1"])?;
    ensure!(ecs.account().calls_of("ListTasks") == 1, "no poll has helped");
    Ok(())
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn an_event_by_http_needs_the_secret_and_a_source_that_has_one() -> Result<()> {
    let ecs = web(2)?;
    let server = with_secret(&ecs, NO_POLLS)?;
    let closed = start(&ecs, NO_POLLS)?;
    web_has(&server, &[1, 2])?;
    web_has(&closed, &[1, 2])?;
    let event = ecs.account().change("t1", "desiredStatus", "STOPPED").to_string();
    for (server, name, login, event, status, text) in [
        (&server, "prod", ["--header", "X-Rutter-Secret: opens"], &*event, 401, "missing or wrong"),
        (&server, "prod", ["--header", "X-Other: open"], &event, 401, "missing or wrong"),
        (&server, "prod", ["--user", "open:"], &event, 401, "missing or wrong"),
        (&server, "test", SECRET, &event, 404, "no such source"),
        (&server, "prod", SECRET, "{", 400, "not JSON"),
        (&closed, "prod", SECRET, &event, 403, "events_secret_file"),
    ] {
        let found = post(server, name, login, event)?;
        ensure!(found.1 == status && found.0.contains(text), "{name} {login:?}: {found:?}");
    }
    ecs.account().task("web", "t3", "10.0.0.3");
    let event = ecs.account().event("t3").to_string();
    post(&server, "prod", SECRET, &event)?;
    web_has(&server, &[1, 2, 3])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_message_that_cannot_be_parsed_is_deleted_and_a_broken_queue_is_replaced_by_polls() -> Result<()>
{
    let ecs = web(1)?;
    let server = start(&ecs, &format!(r#"push_interval = "1h" {}"#, queue(&ecs)))?;
    send(&ecs, &[&json!("hello")])?;
    let output = server.process.wait_for_output(&["is_deleted=true"])?;
    ensure!(output.matches("cannot be parsed").count() == 3, "{output}");

    ecs.account().task("web", "t2", "10.0.0.2");
    ecs.account().faults.insert("ReceiveMessage", CallFault::Fails);
    wait_for_diagnostic(&server, &["queue cannot be read", "ServerException"])?;
    web_has(&server, &[1, 2])?;
    ecs.account().faults.clear();
    wait("no diagnostic", || has_field(&report(&server)?, "/Complaints", json!([])))
}
