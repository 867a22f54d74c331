//! The source with moto, an emulator of AWS that was not written here, and with the real `aws` command.

use std::collections::BTreeSet;

use anyhow::Context;
use blackbox::aws::{Clients, CloudMap, endpoint, text, with_cloud_map};
use blackbox::binary::workspace;
use blackbox::example::Play;
use blackbox::expect::equals;
use blackbox::server::Process;
use blackbox::tools::installed;

use super::*;

/// Starts moto, and returns its process and its address.
fn moto(packages: &std::path::Path) -> Result<(Process, std::net::SocketAddr)> {
    let script = workspace().join("testing/clients/aws/moto_ecs.py");
    let launch = Launch::bare(&[]).program("python3".as_ref()).args(&[script]).args(&["0"]);
    let process =
        launch.env("PYTHONPATH", packages).env("AWS_EC2_METADATA_DISABLED", "true").spawn()?;
    let address = wait("moto", || {
        let output = process.output();
        let line = output.lines().find_map(|line| line.strip_prefix("moto listens on http://"));
        Ok(line.with_context(|| output.clone())?.parse()?)
    })?;
    Ok((process, address))
}

/// The private address of a task.
fn address(task: &Value) -> Result<String> {
    let mut details = task["attachments"][0]["details"].as_array().into_iter().flatten();
    text(
        &details.find(|detail| detail["name"] == "privateIPv4Address").context("no address")?["value"],
    )
}

/// Creates the cluster and the service of `examples/ecs`. Returns the options with which its tasks are run.
fn create_service(ecs: &Clients) -> Result<String> {
    let subnet = text(&ecs.aws("ec2 describe-subnets --query Subnets[0].SubnetId")?)?;
    let group = text(&ecs.aws("ec2 describe-security-groups --query SecurityGroups[0].GroupId")?)?;
    ecs.aws("ecs create-cluster --cluster-name tutorial")?;
    let definition = workspace().join("examples/ecs/task.json");
    ecs.aws(&format!(
        "ecs register-task-definition --cli-input-json file://{}",
        definition.display()
    ))?;
    let common = format!(
        "--cluster tutorial --task-definition tutorial-task-def --launch-type FARGATE \
         --network-configuration awsvpcConfiguration={{subnets=[{subnet}],securityGroups=[{group}]}}"
    );
    ecs.aws(&format!(
        "ecs create-service {common} --service-name ecs-service-discovery --desired-count 2"
    ))?;
    Ok(common)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_tasks_of_moto_are_records_in_dns_and_route_53() -> Result<()> {
    let packages = installed("aws");
    let (_moto, at) = moto(&packages)?;
    let ecs = Clients::of(at);
    let common = create_service(&ecs)?;
    let run = |count: usize| -> Result<Vec<Value>> {
        let tasks = ecs.aws(&format!(
            "ecs run-task {common} --group service:ecs-service-discovery --count {count}"
        ))?;
        Ok(tasks["tasks"].as_array().cloned().unwrap_or_default())
    };
    let mut tasks = run(2)?;

    let launch = with_source(
        with_cloud_map(Launch::dev(), ""),
        &format!("http://{at}"),
        r#"interval = "500ms""#,
    );
    let server = launch.start()?;
    let are_served = |tasks: &[Value]| {
        let addresses = tasks.iter().map(address).collect::<Result<BTreeSet<_>>>()?;
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        resolves(&server, "ecs-service-discovery.tutorial.local A", &addresses)
    };
    are_served(&tasks)?;
    tasks.extend(run(1)?);
    ensure!(tasks.len() == 3, "{tasks:?}");
    are_served(&tasks)?;
    ecs.aws(&format!(
        "ecs stop-task --cluster tutorial --task {}",
        text(&tasks.remove(0)["taskArn"])?
    ))?;
    are_served(&tasks)?;

    let mut cloud_map = CloudMap::of(&server)?;
    let namespace = cloud_map.call("ListNamespaces", json!({}))?["Namespaces"][0].take();
    let zone = text(&namespace["Properties"]["DnsProperties"]["HostedZoneId"])?;
    let rutter = Clients::of(endpoint(&server)?);
    let sets = rutter.aws(&format!("route53 list-resource-record-sets --hosted-zone-id {zone}"))?;
    let sets = sets["ResourceRecordSets"].as_array().into_iter().flatten();
    let sets = sets
        .filter(|set| set["Name"] == "ecs-service-discovery.tutorial.local." && set["Type"] == "A");
    let listed = sets
        .map(|set| Ok((text(&set["SetIdentifier"])?, text(&set["ResourceRecords"][0]["Value"])?)));
    let id = |task: &Value| {
        text(&task["taskArn"]).map(|arn| arn.rsplit('/').take(1).collect::<String>())
    };
    let expected = tasks
        .iter()
        .map(|task| Ok((id(task)?, address(task)?)))
        .collect::<Result<BTreeSet<_>>>()?;
    equals(&listed.collect::<Result<BTreeSet<_>>>()?, &expected)?;
    let filter = json!({ "QueryParameters": { "ECS_CLUSTER_NAME": "tutorial" } });
    let discovered = cloud_map.discover("tutorial.local", "ecs-service-discovery", filter)?;
    ensure!(discovered.iter().eq(expected.iter().map(|(id, _)| id)), "{discovered:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_example_of_ecs_works_as_it_is_printed() -> Result<()> {
    let packages = installed("aws");
    let tools = ["curl", "dig", "haproxy", "ip", "python3", "setpriv", "unshare"];
    let path = format!("{}:{}", packages.join("bin").display(), std::env::var("PATH")?);
    let prepare = |launch: Launch| launch.env("PATH", path).env("PYTHONPATH", packages);
    let play = Play::start("examples/ecs/play", &tools, prepare)?;
    // Seventeen starts of Python.
    let output = play.finish(LONG * 3)?;
    // The lines that each run of a command has printed.
    let printed = |command: &str| -> Vec<Vec<&str>> {
        let runs = output.split("\n$ ").filter(|run| run.contains(command));
        let lines = |run| {
            str::lines(run)
                .skip_while(|line| line.ends_with('\\'))
                .skip(1)
                .filter(|line| !line.is_empty() && !line.starts_with("# "))
        };
        runs.map(|run| lines(run).collect()).collect()
    };
    let operations = printed("get-operation").concat();
    ensure!(
        operations.iter().filter(|line| line.starts_with("SUCCESS\tns-")).count() == 2,
        "{output}"
    );
    let [one, two, healthy] = &printed("dig +short myapplication.tutorial A")[..] else {
        panic!("{output}")
    };
    ensure!(
        one.len() == 1 && two.len() == 2 && two.contains(&one[0]) && healthy == one,
        "{output}"
    );
    let service = printed("api.tutorial.example SRV").concat().join(" ");
    let service = service.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(service.contains(" 60 IN SRV 1 1 80 ") && service.contains(" 60 IN A 10."), "{output}");
    let sets = printed("list-resource-record-sets").concat();
    ensure!(
        sets.len() == 2 && two.iter().all(|ip| sets.iter().any(|set| set.ends_with(ip))),
        "{output}"
    );
    ensure!(
        printed("change-resource-record-sets").concat().join(" ").contains("AccessDenied"),
        "{output}"
    );
    let health = printed("get-instances-health-status").concat().join(" ");
    let health = Vec::from_iter(health.split_whitespace());
    ensure!(health.contains(&"HEALTHY") && health.contains(&"UNHEALTHY"), "{output}");

    ensure!(printed("dig +short www.tutorial.example A").concat() == ["10.0.0.2"], "{output}");
    let pages = printed("curl http://www.tutorial.example").concat();
    ensure!(two.iter().all(|ip| pages.iter().any(|page| page.ends_with(ip))), "{output}");

    let [both, probed] = &printed("dig +short api.tutorial.example A")[..] else {
        panic!("{output}")
    };
    ensure!(both.len() == 2 && probed == &["10.0.0.11"], "{output}");
    ensure!(
        printed("rutter why api.tutorial.example").concat().join(" ").contains("503"),
        "{output}"
    );
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn nodes_join_the_machines_that_have_a_tag() -> Result<()> {
    let (_moto, at) = moto(&installed("aws"))?;
    let aws = Clients::of(at);
    let ports = [(); 2].map(|()| testkit::reserve_port());
    let node = |launch: Launch, ip: &str| {
        launch
            .args(&["-bind", ip])
            .config(&json!({ "ports": { "serf_lan": ports[0], "serf_wan": ports[1] } }))
            .env("AWS_EC2_METADATA_DISABLED", "true")
    };
    let region =
        text(&aws.aws("ec2 describe-availability-zones --query AvailabilityZones[0].RegionName")?)?;
    let entry = format!(
        "provider=aws region={region} endpoint=http://{at} tag_key=role tag_value=server \
         access_key_id=a secret_access_key=s3cret"
    );
    let server = node(Launch::durable(), "127.48.0.10").start()?;
    let client = node(Launch::client(), "127.48.0.11")
        .args(&["-node=c", "-retry-interval=1s", "-retry-join", &entry])
        .spawn()?;
    client.wait_for_output(&["provider=aws: found no node"])?;

    let vpc = text(&aws.aws("ec2 create-vpc --cidr-block 127.48.0.0/16 --query Vpc.VpcId")?)?;
    let subnet = text(&aws.aws(&format!(
        "ec2 create-subnet --vpc-id {vpc} --cidr-block 127.48.0.0/24 --query Subnet.SubnetId"
    ))?)?;
    aws.aws(&format!(
        "ec2 run-instances --image-id ami-12c6146b --subnet-id {subnet} --private-ip-address 127.48.0.10 \
         --tag-specifications ResourceType=instance,Tags=[{{Key=role,Value=server}}]"))?;
    let far = node(Launch::durable(), "127.48.0.12")
        .args(&["-datacenter=dc2", "-retry-join-wan", &entry])
        .spawn()?;
    for (process, members) in [(client, "/v1/agent/members"), (far, "/v1/agent/members?wan=1")] {
        wait(members, || {
            ensure!(server.client().get_json(members)?[1].is_object(), "{}", process.output());
            Ok(())
        })?;
        ensure!(!process.output().contains("s3cret"));
    }

    Ok(())
}
