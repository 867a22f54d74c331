//! Large clusters, and the calls that they cost.

use std::collections::BTreeSet;

use super::events::{SECRET, post, with_secret};
use super::*;

/// The calls of each poll that has ended, for a cluster whose list of tasks has so many pages.
fn polls(ecs: &Ecs, pages: usize) -> Vec<Vec<String>> {
    let mut calls = ecs.account().calls.clone();
    // Services and definitions are read beside the polls.
    calls.retain(|call| call.ends_with("Tasks"));
    let lists = calls.iter().enumerate().filter(|(_, call)| *call == "ListTasks");
    let starts: Vec<usize> = lists.map(|(at, _)| at).step_by(pages).collect();
    starts.windows(2).map(|two| calls[two[0]..two[1]].to_vec()).collect()
}

fn count(poll: &[String], operations: &[&str]) -> usize {
    poll.iter().filter(|call| operations.contains(&call.as_str())).count()
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn many_services_and_tasks_are_read_in_full_pages() -> Result<()> {
    let ecs = Ecs::start(5)?;
    ecs.account().fill(250, 1200);
    let server = start(&ecs, r#"interval = "1h" services_interval = "1h""#)?;
    reports(&server, "InCatalog", 1200)?;
    let calls = ecs.account().calls.clone();
    ensure!(count(&calls, &["ListTasks", "DescribeTasks"]) == 12 + 12, "{calls:?}");
    ensure!(count(&calls, &["ListServices", "DescribeServices"]) == 3 + 25, "{calls:?}");
    let mut client = server.client();
    let mut ids = BTreeSet::new();
    for number in 0..250 {
        let rows = client.get_json(&format!("/v1/catalog/service/app-{number}"))?;
        let rows = rows.as_array().cloned().unwrap_or_default();
        ensure!(rows.len() == if number < 200 { 5 } else { 4 }, "app-{number}: {rows:?}");
        ids.extend(rows.iter().map(|row| row["ServiceID"].to_string()));
    }
    ensure!(ids.len() == 1200, "{} different ids", ids.len());
    resolves(
        &server,
        "app-249.prod.local A",
        &["10.1.0.250", "10.1.1.250", "10.1.2.250", "10.1.3.250"],
    )
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_poll_of_5000_tasks_has_100_calls_and_writes_nothing_if_nothing_changed() -> Result<()> {
    let ecs = Ecs::start(12)?;
    ecs.account().fill(100, 5000);
    let keys =
        r#"interval = "1s" push_interval = "1h" services_interval = "1h" calls_per_second = 1000"#;
    let server = with_secret(&ecs, keys)?;
    reports(&server, "InCatalog", 5000)?;
    let index = || {
        Ok::<_, anyhow::Error>(
            server.client().get_json("/v1/agent/self")?["Stats"]["raft"]["last_log_index"].take(),
        )
    };
    let before = index()?;
    ensure!(!before.is_null());

    // Tasks that wait for their definitions are described beside the polls, so only a poll that begins from now on counts.
    let next = polls(&ecs, 50).len() + 1;
    let plain = wait("a poll without events", || {
        polls(&ecs, 50).get(next).cloned().ok_or_else(|| anyhow::anyhow!("none"))
    })?;

    // The polls after an event need no descriptions.
    let event = ecs.account().event(&format!("{:032x}", 0)).to_string();
    ensure!(post(&server, "prod", SECRET, &event)?.1 == 200);
    wait("a poll with events", || {
        let polls = polls(&ecs, 50);
        ensure!(
            polls.iter().any(|poll| poll.len() == 50),
            "{:?}",
            polls.iter().map(Vec::len).collect::<Vec<_>>()
        );
        Ok(())
    })?;

    let calls = ecs.account().calls.clone();
    ensure!(count(&calls, &["ListServices", "DescribeServices"]) == 11, "{calls:?}");
    ensure!(count(&calls, &["DescribeTaskDefinition"]) == 100, "{calls:?}");
    ensure!(plain.len() == 100 && count(&plain, &["DescribeTasks"]) == 50, "{plain:?}");
    ensure!(index()? == before, "unchanged polls wrote to the log");
    Ok(())
}
