//! `source "mesos"` finds its masters in Debian's ZooKeeper.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::lacks;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, run};
use fakes::{Fault, Mesos};
use serde_json::json;
use std::path::Path;

/// The beginning of a line of the shell that runs a class of ZooKeeper. Libraries that the machine has are not unpacked.
fn java() -> String {
    let unpacked = installed("zookeeper").join("root/usr/share/java");
    let names = [
        "zookeeper",
        "zookeeper-jute",
        "slf4j-api",
        "commons-cli",
        "commons-io",
        "metrics-core",
        "snappy-java",
    ];
    let path = names
        .map(|name| format!("{}/{name}.jar:/usr/share/java/{name}.jar", unpacked.display()))
        .join(":");
    format!(
        "exec java -Xmx128m -XX:TieredStopAtLevel=1 -Dzookeeper.admin.enableServer=false -cp '{path}' org.apache.zookeeper"
    )
}

/// Runs commands of ZooKeeper's own client as the user `mesos`.
fn write(commands: &str) -> Result<()> {
    run(&["sh", "-c", &format!(r#"printf 'addauth digest mesos:hush\n%s\nquit\n' "$0" | {}.ZooKeeperMain -server 127.0.0.1"#, java()), commands]).map(drop)
}

/// The command that enters a master. Only its creator may read the node.
fn contend(number: u8, master: &Mesos) -> String {
    let info = json!({ "address": { "ip": "127.0.0.1", "port": master.http.addr.port() } });
    format!("create /mesos/json.info_{number:010} '{info}' auth::cdrwa")
}

fn shows(server: &Server, path: &str, text: &str) -> Result<()> {
    eventually(text, || {
        let found = server.client().get(path)?.text();
        ensure!(found.contains(text), "{found}\n{}", server.process.output());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_leader_is_followed_when_it_freezes_and_when_zookeeper_restarts() -> Result<()> {
    let line = format!("{}.server.ZooKeeperServerMain 2181 data", java());
    on_own_machine(&["java"], || {
        let launch = Launch::bare(&["-c", &line]).program(Path::new("sh"));
        let zookeeper = launch.spawn()?;
        let masters = [Mesos::recorded(1)?, Mesos::recorded(2)?, Mesos::recorded(3)?];
        let start = |login| {
            Launch::dev().args(&[format!(r#"-hcl=source "mesos" "m" {{ zk = "zk://{login}127.0.0.1/mesos" resync = "1h" }}"#)]).start()
        };
        let server = start("mesos:hush@")?;
        let anonymous = start("")?;
        let leads = |master: &Mesos| {
            shows(
                &server,
                "/v1/catalog/service/mesos-master?tag=leader",
                &master.http.addr.to_string(),
            )
        };
        shows(&server, "/v1/rutter/sources", "/mesos does not exist yet")?;
        write(&format!("create /mesos\n{}\n{}", contend(1, &masters[0]), contend(2, &masters[1])))?;
        leads(&masters[0])?;
        shows(&anonymous, "/v1/rutter/sources", "denies access")?;

        masters[0].http.fault("/", Fault::Stall { after: 0 });
        write("delete /mesos/json.info_0000000001")?;
        leads(&masters[1])?;

        drop(zookeeper);
        let _zookeeper = launch.spawn()?;
        eventually("the restart", || write(&contend(0, &masters[2])))?;
        leads(&masters[2])?;
        let shown = server.client().get("/v1/agent/self")?.text() + &server.process.output();
        lacks(&shown, "hush")
    })
}
