//! `source "docker"`: the catalog follows the containers of a daemon.

use anyhow::{Result, ensure};
use blackbox::docker::{Docker, TOOLS, eventually, require_docker};
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, run};
use serde_json::Value;

/// A web server on port 80.
const WEB: &str = "busybox sh -c 'echo hello > /tmp/index.html; exec httpd -f -h /tmp'";

/// An agent at the machine's address with the source, which has these settings.
fn agent(settings: &str) -> Launch {
    let block = format!("source \"docker\" \"local\" {{ {settings} }}");
    Launch::durable().args(&["-bind=192.168.59.1", "-hcl", &block]).env("DOCKER_HOST", "")
}

/// Waits until these are the passing instances of a service, as `ID on NODE at ADDRESS:PORT`. Returns their rows.
fn serves(server: &Server, service: &str, expected: &[&str]) -> Result<Value> {
    eventually(&format!("{service}: {expected:?}"), || {
        let rows = server.client().get_json(&format!("/v1/health/service/{service}?passing"))?;
        let shown = rows.as_array().into_iter().flatten().map(|row| {
            let node = &row["Node"];
            let instance = &row["Service"];
            let address =
                if instance["Address"] == "" { &node["Address"] } else { &instance["Address"] };
            format!("{} on {} at {address}:{}", instance["ID"], node["Node"], instance["Port"])
                .replace('"', "")
        });
        ensure!(shown.eq(expected.iter().copied()), "{rows}\n{}", server.process.output());
        Ok(rows)
    })
}

/// Waits until `rutter sources` prints all these texts.
fn reports(server: &Server, texts: &[&str]) -> Result<()> {
    eventually(&format!("the report {texts:?}"), || {
        contains(&server.cli().run(&["sources"])?.out, texts)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn instances_follow_the_events_of_containers() -> Result<()> {
    require_docker();
    on_own_machine(TOOLS, || {
        let docker = Docker::start("")?;
        let run = |options: &str| docker.sh(&format!("docker run -d {options} {WEB}"));
        run(
            "--name one -p 8081:80 -e SERVICE_NAME=web -e SERVICE_TAGS=v1 -e SERVICE_CHECK_HTTP=/ -e SERVICE_CHECK_INTERVAL=1s",
        )?;
        // After the first list only events report changes.
        let launch =
            agent(r#"explicit = false interval = "1h" timeout = "60s" networks = ["back"]"#);
        let server = launch.args(&["-enable-local-script-checks"]).start()?;
        let one = "n1:one:80 on n1 at 192.168.59.1:8081";
        serves(&server, "web", &[one])?;
        let srv = server.dig("v1.web.service.consul SRV")?.answer;
        ensure!(srv.len() == 1 && srv[0].ends_with(" 8081 n1.node.dc1.consul."), "{srv:?}");

        run("--name portless")?;
        run(
            "--name typo -p 8083:80 -l SERVICE_NAME=web -l SERVICE_CHECK_HTTP=/ -l SERVICE_CHECK_INTERVAL=soon",
        )?;
        run("--name twin -p 8084:80 -l SERVICE_NAME=web -l SERVICE_ID=n1:one:80")?;
        reports(
            &server,
            &[
                "container portless: expose",
                "container typo: SERVICE_CHECK_INTERVAL=\"soon\"",
                "container twin: n1:one:80 is the id of container one",
            ],
        )?;
        run(
            "--name two -p 8082:80 -l rutter.name=web -l 'rutter.check.cmd=test -e /tmp/index.html' -l rutter.check.interval=1s",
        )?;
        let two = "n1:two:80 on n1 at 192.168.59.1:8082";
        serves(&server, "web", &[one, two])?;
        docker.sh("docker rm -f portless typo twin; docker pause one")?;
        serves(&server, "web", &[two])?;
        docker.sh("docker unpause one; docker exec two rm /tmp/index.html")?;
        serves(&server, "web", &[one])?;
        docker.sh("docker rm -f two; docker rename one uno")?;
        serves(&server, "web", &["n1:uno:80 on n1 at 192.168.59.1:8081"])?;
        docker.sh(
            "docker network create --subnet 172.31.0.0/24 back; docker network connect back uno",
        )?;
        serves(&server, "web", &["n1:uno:80 on n1 at 172.31.0.2:80"])?;

        run(
            "--name own --network host --expose 80 --health-cmd 'test -e /tmp/index.html' --health-interval 1s --health-retries 1",
        )?;
        serves(&server, "busybox", &["n1:own:80 on n1 at 192.168.59.1:80"])?;
        docker.sh("docker exec own rm /tmp/index.html")?;
        serves(&server, "busybox", &[])?;

        // So many would be held if their end were not known.
        run("--name range -p 9001-9012:9001-9012")?;
        serves(&server, "busybox-9012", &["n1:range:9012 on n1 at 192.168.59.1:9012"])?;
        docker.sh("docker kill range own uno")?;
        eventually("no instances", || {
            let services = server.client().get_json("/v1/catalog/services")?;
            ensure!(services.as_object().is_some_and(|all| all.len() == 1), "{services}");
            Ok(())
        })?;
        ensure!(!server.process.output().contains("mass loss"), "{}", server.process.output());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_daemon_that_hangs_or_restarts_loses_nothing_and_touches_no_other_host() -> Result<()> {
    require_docker();
    on_own_machine(TOOLS, || {
        let docker = Docker::start("--live-restore")?;
        let other = Docker::start_elsewhere()?;
        let run = |docker: &Docker, name: &str, port: u16| {
            docker.sh(&format!("docker run -d --name {name} -p {port}:80 -l SERVICE_NAME=web -l SERVICE_ID={name} {WEB}"))
        };
        run(&docker, "ends", 8081)?;
        run(&docker, "stays", 8082)?;
        run(&other, "ends", 8081)?;
        let first = agent(r#"interval = "1s" timeout = "2s""#).start()?;
        let join = format!("-retry-join={}", first.gossip);
        let block = format!("source \"docker\" \"local\" {{ host = {:?} }}", other.address());
        let flags = ["-node=n2", "-bind=192.168.59.2", &join, "-hcl", &block];
        let second = Launch::client().args(&flags).listen()?;
        let all = [
            "ends on n1 at 192.168.59.1:8081",
            "stays on n1 at 192.168.59.1:8082",
            "ends on n2 at 192.168.59.2:8081",
        ];
        let before = serves(&first, "web", &all)?;

        let pid = docker.sh("docker inspect --format '{{.State.Pid}}' ends")?;
        let daemon = docker.sh("cat /run/docker.pid")?;
        docker.sh(&format!("kill -STOP {daemon}; kill -KILL {pid}"))?;
        reports(
            &first,
            &[
                "daemon cannot be read",
                "unix:///var/run/docker.sock",
                "the response is not complete after 2s",
            ],
        )?;
        serves(&first, "web", &all)?;
        docker.sh(&format!("kill -KILL {daemon}"))?;
        let after = serves(&second, "web", &all[1..])?;
        for (was, is) in [(1, 0), (2, 1)] {
            ensure!(
                before[was]["Service"] == after[is]["Service"],
                "written again: {before}\n{after}"
            );
        }
        run(&docker, "new", 8083)?;
        other.sh("docker kill ends")?;
        serves(&first, "web", &["new on n1 at 192.168.59.1:8083", all[1]]).map(drop)
    })
}

/// Prepares the machine for Podman: no images, no control groups, and no files outside of it.
const PODMAN: &str = r#"
for directory in /dev/shm /var/lib; do mount -t tmpfs tmpfs $directory; done
umount --lazy /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir -p /run/box/bin
for name in sh sleep; do cp "$0/root/bin/busybox" /run/box/bin/$name; done
cat > /run/containers.conf <<END
containers = { cgroups = "disabled", netns = "host", default_ulimits = [], apparmor_profile = "unconfined", log_driver = "none" }
engine = { cgroup_manager = "cgroupfs", events_logger = "file" }
network = { network_backend = "cni", network_config_dir = "/run/networks" }
END
podman info
podman system service --time=0 unix:///run/podman.sock > /run/podman.log 2>&1 &"#;

#[test]
#[ignore = "full tier: other programs"]
fn instances_follow_the_events_of_podman() -> Result<()> {
    require_docker();
    let unpacked = installed("podman").display().to_string();
    on_own_machine(&[], || {
        let environment =
            r#". "$0/environment"; export CONTAINERS_CONF=/run/containers.conf STORAGE_DRIVER=vfs"#;
        let sh = |line: &str| run(&["sh", "-ec", &format!("{environment}\n{line}"), &unpacked]);
        let start = |options| {
            sh(&format!(
                "podman run -d -e SERVICE_80_NAME=web {options} --rootfs /run/box sleep 600"
            ))
        };
        sh(PODMAN)?;
        start("--name one")?;
        let server = agent(r#"host = "unix:///run/podman.sock" interval = "1h""#).start()?;
        let [one, two] =
            ["n1:one:80 on n1 at 192.168.59.1:80", "n1:two:80 on n1 at 192.168.59.1:80"];
        serves(&server, "web", &[one])?;
        start("--name two --health-cmd 'exit 0' --health-interval=disable")?;
        eventually("the container", || {
            server.client().get("/v1/agent/health/service/id/n1:two:80")?.expect_status(503)
        })?;
        sh("podman healthcheck run two")?;
        serves(&server, "web", &[one, two])?;
        sh("podman kill one")?;
        serves(&server, "web", &[two]).map(drop)
    })
}
