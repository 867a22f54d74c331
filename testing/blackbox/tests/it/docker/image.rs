//! The image that `make image` builds from the `Dockerfile`, and `examples/compose`.

use anyhow::{Result, ensure};
use blackbox::docker::{Docker, NAME_SERVER, TOOLS, eventually, require_docker};
use blackbox::expect::lacks;
use blackbox::own_machine::on_own_machine;

const CURL: &str = "curl --noproxy '*' --silent --show-error --max-time 10";
const NO_VOLUME: &str = "/consul/data is on no volume";

/// Starts the name server of containers, which knows one name.
pub fn name_server(docker: &Docker) -> Result<String> {
    docker.sh(&format!(
        "dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --pid-file= --user=root \
         --listen-address={NAME_SERVER} --host-record=www.example.com,192.0.2.7 --address=/#/",
    ))
}

/// Runs a single server with the flags that Consul's users know.
fn runs_a_single_server(docker: &Docker) -> Result<()> {
    docker.sh(
        "docker run -d --name one -p 8500:8500 -p 53:53/udp -h node1 rutter -server -bootstrap",
    )?;
    let log = docker.prints("docker logs one", "==> Consul agent running!")?;
    ensure!(log.contains("Node name: 'node1'") && log.contains(NO_VOLUME), "{log}");
    let dug = docker.prints("dig @127.0.0.1 +tries=1 node1.node.consul", "172.17.0.2")?;
    ensure!(dug.contains("flags: qr aa rd ra;"), "{dug}");
    docker.prints(&format!("{CURL} -X PUT -d kept 127.0.0.1:8500/v1/kv/a"), "true")?;
    docker.sh("docker stop --time 60 one")?;
    ensure!(docker.sh("docker wait one")? == "0");
    // The container gets another address when it starts again.
    docker.sh("docker run -d --name other busybox sleep 1000; docker start one")?;
    docker.prints("docker exec one consul kv get a", "kept")?;
    docker.prints("dig @127.0.0.1 +tries=1 node1.node.consul", "172.17.0.3")?;
    docker.sh("docker rm -f one other").map(drop)
}

/// The variables of Consul's image, a volume, and a container with the fewest permissions.
fn settings(docker: &Docker) -> Result<()> {
    let run = r#"docker run -d --name two -h node2 -v data:/consul/data --user 1000 --read-only --cap-drop ALL \
        -v "$HOME/config:/consul/config" -e CONSUL_BIND_INTERFACE=eth0 -e CONSUL_CLIENT_INTERFACE=eth0 \
        -e 'CONSUL_LOCAL_CONFIG={"datacenter": "east", "server": true, "recursors": []}' rutter agent -bootstrap"#;
    docker.sh("mkdir config; echo 'ports { dns = 8600 } datacenter = \"west\"' > config/a.hcl")?;
    docker.sh(run)?;
    docker.prints(&format!("{CURL} -X PUT -d kept 172.17.0.2:8500/v1/kv/a"), "true")?;
    let dug =
        docker.prints("dig @172.17.0.2 -p 8600 +tries=1 node2.node.east.consul", "ANSWER: 1")?;
    ensure!(dug.contains("flags: qr aa rd;"), "{dug}");
    docker.prints("docker exec two consul members", "connection refused")?;
    lacks(&docker.sh("docker logs two 2>&1; docker rm -f two")?, NO_VOLUME)?;
    docker.sh(run)?;
    docker.prints(&format!("{CURL} 172.17.0.2:8500/v1/kv/a?raw"), "kept")?;
    docker.sh("docker rm -f two")?;

    let wrong =
        docker.sh("docker run --rm -e CONSUL_BIND_INTERFACE=eth9 rutter 2>&1 || echo status $?")?;
    ensure!(
        wrong.contains("CONSUL_BIND_INTERFACE: no interface \"eth9\"")
            && wrong.ends_with("status 1"),
        "{wrong}"
    );
    let wrong =
        docker.sh("docker run --rm -e 'CONSUL_LOCAL_CONFIG={' rutter 2>&1 || echo status $?")?;
    ensure!(wrong.contains("CONSUL_LOCAL_CONFIG:1:") && wrong.ends_with("status 1"), "{wrong}");
    Ok(())
}

/// `init` and `join` keep their nodes and their credentials in the volume.
fn secured(docker: &Docker) -> Result<()> {
    let init = r#"docker run -d --name s1 -v s1:/consul/data -e 'CONSUL_LOCAL_CONFIG={"node_meta": {"rack": "seven"}}' \
        -v "$HOME/secured:/consul/config" rutter init"#;
    docker.sh(r#"mkdir secured; echo 'datacenter = "east"' > secured/a.hcl"#)?;
    docker.sh(&format!("{init} -node=s1"))?;
    docker.prints("docker logs s1", "s1 is ready as a server of east")?;
    docker.prints("docker exec s1 rutter catalog nodes -detailed", "rack=seven")?;
    docker.prints(&format!("{CURL} 172.17.0.2:8500/v1/kv/a"), "Permission denied")?;

    let invitation = docker.sh("docker exec s1 rutter invite -service=web 2> /dev/null")?;
    let join = format!(
        "docker run -d --name a1 -v a1:/consul/data --user 1000 --read-only --cap-drop ALL rutter join {invitation}"
    );
    docker.sh(&join)?;
    docker.prints("docker logs a1", "is ready as a client agent")?;
    docker.sh("docker exec a1 rutter services register -name=web -port=80")?;
    let name = docker.sh("docker inspect --format '{{.Config.Hostname}}' a1")?;

    // Both get other host names.
    docker.sh(&format!("docker rm -f s1 a1; {init}; {join}"))?;
    docker.prints("docker logs a1", &format!("{name} is ready"))?;
    docker.prints("dig @172.17.0.3 +tries=1 +short web.service.consul", "172.17.0.3")?;
    docker.prints("docker exec s1 rutter nodes list", "service=web")?;

    docker.prints("docker exec a1 rutter reset -force", "Stop the container")?;
    docker.sh(
        "docker rm -f a1; docker run --rm -v a1:/consul/data --user 1000 rutter reset -force",
    )?;
    docker.sh("docker rm -f s1").map(drop)
}

/// The agent finds a container through the socket, a client finds it by name, and other names are still resolved.
fn compose(docker: &Docker) -> Result<()> {
    let compose = r#"PYTHONPATH="$0/root/usr/lib/python3/dist-packages" /usr/bin/python3 "$(command -v docker-compose)" \
        --file "$1/examples/compose/compose.yaml" --project-name example"#;
    docker.sh(&format!("{compose} up --detach --scale web=2"))?;
    for web in ["example_web_1", "example_web_2"] {
        let name =
            docker.sh(&format!("docker inspect --format '{{{{.Config.Hostname}}}}' {web}"))?;
        docker.prints("docker logs example_client_1", &name)?;
    }
    docker.prints("dig @127.0.0.1 -p 8600 +tries=1 +short www.example.com", "192.0.2.7")?;
    docker.sh("docker kill example_web_2")?;
    eventually("one address", || {
        let found = docker.sh("dig @127.0.0.1 -p 8600 +tries=1 +short web.service.consul")?;
        ensure!(found.lines().count() == 1 && found.starts_with("172.30.53."), "{found}");
        Ok(())
    })?;
    docker.sh("docker exec example_rutter_1 rutter sources").map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_image_runs_as_printed_with_settings_and_by_compose() -> Result<()> {
    require_docker();
    on_own_machine(&[TOOLS, &["dnsmasq"]].concat(), || {
        let docker = Docker::start("")?;
        docker.build_image()?;
        runs_a_single_server(&docker)?;
        settings(&docker)?;
        secured(&docker)?;
        // Only now, because the first command publishes port 53 at all addresses.
        name_server(&docker)?;
        compose(&docker)
    })
}

/// Replaces Rust's image by tools of this machine, so that nothing is pulled. Its cargo checks that it has the sources,
/// and provides the program under test.
const RUST_IMAGE: &str = r#"mkdir rust; strip -o rust/built "$RUTTER_BIN"
tools="/bin/sh /bin/bash $(cd /usr/bin; for it in chmod cp cut dirname env find grep ldd ln ls mkdir mv realpath sort strip; do
    echo "$PWD/$it"; done)"
cp --parents --dereference $tools rust
"$1/packaging/image/with-libraries" rust $tools "$RUTTER_BIN"
printf '#!/bin/sh -e\n%s\n' 'ls Cargo.lock build.rs src/main.rs .git; test ! -e target
    mkdir -p target/release; mv /built target/release/rutter' > rust/bin/cargo
chmod +x rust/bin/cargo
tar -C rust -c . | docker import - rust:1-bookworm; rm -r rust"#;

#[test]
#[ignore = "full tier: other programs"]
fn the_image_is_built_from_nothing_but_a_clone() -> Result<()> {
    require_docker();
    on_own_machine(&[TOOLS, &["git"]].concat(), || {
        let docker = Docker::start("")?;
        docker.sh(RUST_IMAGE)?;
        docker.sh(
            r#"mkdir -p clone/.git clone/target; git -C "$1" ls-files -z | tar -C "$1" --null -T - -c | tar -C clone -x
            docker build --tag built clone"#,
        )?;
        docker.prints("docker run --rm built version", "Consul v").map(drop)
    })
}
