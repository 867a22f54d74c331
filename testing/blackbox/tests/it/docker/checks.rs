//! Docker checks, with the daemon at its default socket.

use anyhow::{Result, ensure};
use blackbox::docker::{Docker, TOOLS, eventually, require_docker};
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use serde_json::json;

const REGISTER: &str = "/v1/agent/check/register";

fn definition(id: &str, container: &str, words: &[&str]) -> serde_json::Value {
    json!({"Name": id, "DockerContainerID": container, "Shell": "/bin/sh", "Args": words, "Interval": "1s"})
}

fn becomes(server: &Server, id: &str, status: &str, output: &str) -> Result<()> {
    eventually(&format!("{id}: {status} {output}"), || {
        let check = &server.client().get_json("/v1/agent/checks")?[id];
        let has_output = check["Output"].as_str().is_some_and(|text| text.contains(output));
        ensure!(check["Status"] == status && check["Type"] == "docker" && has_output, "{check}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_exit_code_of_a_program_in_a_container_is_the_status() -> Result<()> {
    require_docker();
    on_own_machine(TOOLS, || {
        let docker = Docker::start("")?;
        docker.sh("docker run -d --name box busybox sh -c 'echo 0 > /code; exec sleep 1000'")?;
        let script = ["sh", "-c", "echo out; sleep 0.2; echo err >&2; exit $(cat /code)"];
        let check = definition("code", "box", &script).to_string();
        let launch = Launch::durable().env("DOCKER_HOST", "");
        let server = launch.start()?;
        let refused = server.client().put(REGISTER, &check)?;
        ensure!(refused.text().contains("Scripts are disabled"), "{refused:?}");
        server.stop()?;

        let launch = launch.args(&["-enable-script-checks"]);
        let server = launch.start()?;
        server.client().put_ok(REGISTER, &check)?;
        becomes(&server, "code", "passing", "out\nerr\n")?;
        server.kill()?;
        let server = launch.start()?;
        docker.sh("docker exec box sh -c 'echo 1 > /code'")?;
        becomes(&server, "code", "warning", "out\nerr\n")?;
        docker.sh("docker exec box sh -c 'echo 2 > /code'")?;
        becomes(&server, "code", "critical", "out\nerr\n")?;

        let mut slow = definition("slow", "box", &["sleep", "100"]);
        slow["Timeout"] = "1s".into();
        for (check, output) in [
            (slow, "Timed out (1s) running check"),
            (
                definition("long", "box", &["sh", "-c", "seq 10000; exit 3"]),
                "Captured 4096 of 48894 bytes",
            ),
            (definition("program", "box", &["nope"]), "executable file not found"),
            (
                definition("container", "nope", &["true"]),
                "create exec failed for unknown container nope",
            ),
        ] {
            let id = check["Name"].as_str().unwrap_or_default();
            server.client().put_ok(REGISTER, check.to_string())?;
            becomes(&server, id, "critical", output)?;
            server.client().put_ok(&format!("/v1/agent/check/deregister/{id}"), "")?;
        }
        docker.sh("docker kill box")?;
        becomes(&server, "code", "critical", "container box is paused or stopped")?;
        drop(docker);
        becomes(&server, "code", "critical", "dial unix /var/run/docker.sock: connect: ")
    })
}
