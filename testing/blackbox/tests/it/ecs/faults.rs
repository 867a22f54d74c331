//! Polls that fail or lose much, and servers that end.

use blackbox::cluster::eventually;
use blackbox::expect::lacks;
use fakes::Fault;
use fakes::ecs::CallFault;

use super::*;

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_poll_that_is_not_complete_removes_nothing() -> Result<()> {
    let ecs = web(7)?;
    ecs.account().page = Some(3);
    let server = start(&ecs, "")?;
    let all = [1, 2, 3, 4, 5, 6, 7];
    web_has(&server, &all)?;
    let index = || server.client().get("/v1/catalog/service/web")?.index();
    let before = index()?;
    // Two faults in a row have different texts, so that the diagnostic about one is not taken for that of the next.
    for (operation, fault, text) in [
        ("ListTasks", CallFault::FailsLater, "ListTasks: ServerException"),
        ("DescribeTasks", CallFault::Throttled(1), "AWS throttles the calls"),
        ("ListTasks", CallFault::Empty, "ListTasks: a page has no list"),
        ("DescribeTasks", CallFault::Halved, "not described"),
        ("ListTasks", CallFault::Truncated, "cluster prod: ListTasks"),
        ("DescribeServices", CallFault::Empty, "cluster prod: DescribeServices"),
    ] {
        ecs.account().faults = [(operation, fault)].into();
        wait_for_diagnostic(&server, &["failing", text])?;
    }
    ecs.http.fault("/", Fault::Cut { after: 10 });
    ecs.account().faults.clear();
    wait_for_diagnostic(&server, &["failing", "AWS cannot be read"])?;
    ensure!(index()? == before, "the instances were changed");

    // The source repeats the calls that are throttled now and then.
    ecs.account().faults = [("ListTasks", CallFault::Throttled(3))].into();
    ecs.account().tasks.remove("t7");
    ecs.http.heal();
    web_has(&server, &all[..6])?;
    reports(&server, "State", "current")
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_cluster_that_cannot_be_read_holds_up_no_other() -> Result<()> {
    let ecs = web(1)?;
    let server = start(&ecs, r#"clusters = ["gone", "prod"]"#)?;
    wait_for_diagnostic(&server, &["cluster gone", "ClusterNotFoundException"])?;
    web_has(&server, &[1])?;
    ecs.account().tasks.clear();
    ecs.account().task("web", "t2", "10.0.0.2");
    web_has(&server, &[2])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn tasks_that_a_list_has_lost_are_looked_up() -> Result<()> {
    let ecs = web(25)?;
    let server = start(&ecs, r#"interval = "1s" services_interval = "1h""#)?;
    reports(&server, "InCatalog", 25)?;
    ecs.account().unlisted = (1..=10).map(|number| format!("t{number}")).collect();
    more_calls(&ecs, "ListTasks", 3)?;
    reports(&server, "Listed", 25)?;
    let unlisted = ecs.account().unlisted.clone();
    ecs.account().tasks.retain(|id, _| !unlisted.contains(id));
    reports(&server, "InCatalog", 15)?;
    ensure!(!server.process.output().contains("mass loss"));
    Ok(())
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn one_server_polls_and_another_takes_over_without_a_change() -> Result<()> {
    // Each server has a fake of its own with the same tasks, which shows who polls.
    let fakes = [web(3)?, web(3)?, web(3)?];
    let mut servers: Vec<Server> = Vec::new();
    for (ecs, name) in fakes.iter().zip(["n1", "n2", "n3"]) {
        let mut launch = Launch::durable().args(&["-bootstrap-expect=3", "-node", name]);
        if let Some(first) = servers.first() {
            launch = launch.args(&["-join", &first.gossip.to_string()]);
        }
        servers.push(with_source(launch, &ecs.url(), QUICK).listen()?);
    }
    let mut servers: Vec<(Server, &Ecs)> = servers.into_iter().zip(&fakes).collect();
    let polling = |servers: &[(Server, &Ecs)]| {
        eventually("one server that polls", || {
            let calls = || servers.iter().map(|(_, ecs)| ecs.account().calls_of("ListTasks"));
            let before: Vec<usize> = calls().collect();
            let states = servers.iter().map(|(one, _)| Ok(report(one)?["State"].take()));
            let states: Vec<Value> = states.collect::<Result<_>>()?;
            let has_polled: Vec<bool> =
                calls().zip(before).map(|(now, before)| now > before).collect();
            let is_current: Vec<bool> = states.iter().map(|state| state == "current").collect();
            let standbys = states.iter().filter(|state| *state == "standby").count();
            ensure!(standbys == servers.len() - 1, "{states:?}");

            let has_standby_polled =
                has_polled.iter().zip(&is_current).any(|(has, is)| *has && !is);
            match is_current.iter().position(|is| *is) {
                Some(at) if !has_standby_polled => Ok(at),
                _ => anyhow::bail!("{states:?} {has_polled:?}"),
            }
        })
    };
    let rows = |server: &Server| {
        eventually("the rows", || server.client().get_json("/v1/catalog/service/web"))
    };
    eventually("three servers", || {
        let healthy = servers[0].0.client().get_json("/v1/health/service/consul?passing")?;
        ensure!(healthy[2].is_object(), "{healthy}");
        Ok(())
    })?;
    servers.iter().try_for_each(|(server, _)| web_has(server, &[1, 2, 3]))?;
    let before = rows(&servers[0].0)?;
    servers.remove(polling(&servers)?).0.kill()?;

    let (next, ecs) = &servers[polling(&servers)?];
    more_calls(ecs, "ListTasks", 3)?;
    // The rows have the indexes of their creation and of their last change.
    ensure!(rows(next)? == before, "{} instead of {before}", rows(next)?);
    servers.iter().for_each(|(_, ecs)| drop(ecs.account().tasks.remove("t1")));
    web_has(next, &[2, 3])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_throttled_poll_keeps_its_pages_and_ends() -> Result<()> {
    let ecs = web(3)?;
    ecs.account().page = Some(1);

    // Each page needs one attempt more than a call has.
    ecs.account().faults = [("ListTasks", CallFault::Starved(4))].into();
    web_has(&start(&ecs, "")?, &[1, 2, 3])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn an_unreadable_task_or_service_is_named_and_holds_up_no_other() -> Result<()> {
    let ecs = web(2)?;
    let server = start(&ecs, "")?;
    web_has(&server, &[1, 2])?;

    {
        let mut account = ecs.account();
        account.task("web", "t1", "10.0.0.1")["containers"] = json!("odd");
        account.tasks.remove("t2");
        account.task("web", "t3", "10.0.0.3");
        account.task("web", "t4", "10.0.0.4")["taskDefinitionArn"] = json!("deleted:1");
        account.service("odd", "awsvpc")["deployments"] = json!(7);
    }
    web_has(&server, &[1, 3])?;
    wait_for_diagnostic(&server, &["task t1 in cluster prod", "task t4 in", "service odd in"])?;

    ecs.account().task("web", "t1", "10.0.0.1");
    wait("the end of the finding", || lacks(&report(&server)?.to_string(), "task t1"))
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_disrupted_zone_or_an_unknown_machine_costs_only_its_own_tasks() -> Result<()> {
    let ecs = web(0)?;
    {
        let mut account = ecs.account();
        account.service("web", "host");

        for (number, zone) in [(1, "a"), (2, "b"), (3, "a"), (4, "a")] {
            let [task, host, machine] = ["t", "h", "i-"].map(|prefix| format!("{prefix}{number}"));
            account.host(&host, &machine);
            account.machines.insert(machine, format!("10.0.0.{number}"));
            account.task_on("web", &task, &host, json!([]))["availabilityZone"] = json!(zone);
        }

        account.disrupted.insert("i-2".into());
        account.machines.remove("i-3");
    }

    let server = start(&ecs, "")?;
    web_has(&server, &[1, 4])?;

    ecs.account().disrupted.clear();
    web_has(&server, &[1, 2, 4])
}
