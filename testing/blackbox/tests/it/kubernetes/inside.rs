//! The manifests of `packaging/kubernetes` on a [`Node`], and the logins of Pods.

use super::chart::block_of_manual;
use super::container::secret;
use super::node::{Node, SERVERS, TOOLS, finish};
use super::*;
use anyhow::Context;
use blackbox::binary::workspace;
use blackbox::commands::Cli;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::printed;
use serde_json::json;

const WEB: &str = "web-default.service.consul";

/// A user's kustomization, with patches that spare the test the waits between two servers.
const KUSTOMIZATION: &str = r#"
resources: [manifests]
patches:
  - target: { kind: StatefulSet }
    patch: |
      - { op: remove, path: /spec/minReadySeconds }
      - op: add
        path: /spec/template/spec/containers/0/args/-
        value: -hcl=autopilot { server_stabilization_time = "0s" }
"#;

#[test]
#[ignore = "full tier: other programs"]
fn the_manifests_give_servers_that_return_and_can_be_secured() -> Result<()> {
    programs();
    on_own_machine(TOOLS, || {
        Node::with(|node| {
            install(node)?;
            scaling_keeps_a_majority(&node.cluster)?;
            dns_needs_only_one_living_server(node)?;
            servers_return_at_exchanged_addresses(node)?;
            an_agent_joins_by_pods(node)?;
            a_secured_cluster_replaces_a_volume(node)
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_manifests_of_the_manual_refuse_requests_without_a_token() -> Result<()> {
    programs();
    on_own_machine(TOOLS, || {
        Node::with(|node| {
            let script = block_of_manual("rutter tls ca create")?;
            let mut shell = node.cluster.command("sh");
            shell.args(["-ec", &format!("rutter() {{ \"$RUTTER_BIN\" \"$@\"; }}\n{script}")]);
            printed(shell)?;

            link_manifests(&node.cluster)?;
            apply(&node.cluster, "components: [manifests/tls]")?;
            run_pods(&node.cluster, "web", &[1])?;
            node.start_dns()?;
            node.roll_out()?;
            node.every_query_resolves(WEB, "10.1.0.1")?;

            let status = node.exec(SERVERS[0], "rutter kv put owner operator")?;
            blackbox::expect::contains(&status, &["Success"])?;

            let authority = node.cluster.file("consul-agent-ca.pem").display().to_string();
            let server = format!("::{}:", node.address(SERVERS[0])?);
            let pod = node.host(Ipv4Addr::new(10, 0, 77, 60))?;
            let write = |token: &str| {
                let header = format!("X-Consul-Token: {token}");
                let url = "https://rutter.rutter.svc:8500/v1/kv/owner";
                let flags = ["--cacert", &authority, "--connect-to", &server, "-H", &header];
                pod.curl(&[&flags[..], &["-XPUT", url]].concat())
            };

            let secrets = secret(&node.cluster, "rutter-secrets")?;
            write(&secrets["management-token"])?;
            for token in ["", &secrets["dns-token"]] {
                let refusal = write(token).err().context("the key was written")?;
                blackbox::expect::contains(&format!("{refusal:#}"), &["403"])?;
            }
            Ok(())
        })
    })
}

fn link_manifests(cluster: &ControlPlane) -> Result<()> {
    let manifests = workspace().join("packaging/kubernetes");
    Ok(std::os::unix::fs::symlink(manifests, cluster.file("manifests"))?)
}

fn apply(cluster: &ControlPlane, more: &str) -> Result<()> {
    std::fs::write(cluster.file("kustomization.yaml"), format!("{KUSTOMIZATION}{more}"))?;
    cluster.kubectl("apply --warnings-as-errors -k .").map(drop)
}

fn install(node: &mut Node) -> Result<()> {
    let cluster = &node.cluster;
    link_manifests(cluster)?;
    apply(cluster, "components: [manifests/open]")?;
    cluster.kubectl("apply -n default -f manifests/sink-access.yaml")?;
    run_pods(cluster, "web", &[1])?;

    let may = |what| {
        cluster.kubectl(&format!("auth can-i --as=system:serviceaccount:rutter:rutter {what}"))
    };
    may("-n default patch services")?;
    ensure!(may("-n rutter delete services").is_err());
    ensure!(may("-n rutter get secrets").is_err());

    // The first server has no catalog before the others start, and must get no queries.
    node.start_dns()?;
    node.halt(SERVERS[1])?;
    node.halt(SERVERS[2])?;
    node.until("a live server", |node| node.probe(SERVERS[0], "livenessProbe"))?;
    ensure!(node.probe(SERVERS[0], "readinessProbe").is_err());

    node.resume(SERVERS[1]);
    node.resume(SERVERS[2]);
    node.roll_out()?;
    node.every_query_resolves(WEB, "10.1.0.1")
}

fn scaling_keeps_a_majority(cluster: &ControlPlane) -> Result<()> {
    let path = "/apis/apps/v1/namespaces/rutter/statefulsets/rutter-server/scale?dryRun=All";

    for (replicas, is_allowed) in [(1, false), (0, true), (2, true), (5, true)] {
        eventually("the admission policy", || {
            let result = cluster.patch(path, &json!({ "spec": { "replicas": replicas } }));
            ensure!(result.is_ok() == is_allowed, "{replicas} replicas: {result:?}");
            Ok(())
        })?;
    }
    Ok(())
}

fn dns_needs_only_one_living_server(node: &mut Node) -> Result<()> {
    node.halt(SERVERS[1])?;
    node.halt(SERVERS[2])?;

    let survivor = (node.address(SERVERS[0])?, 8500).into();
    node.until("no leader", |_| Http::new(survivor).get("/v1/rutter/ready")?.expect_status(503))?;

    node.probe(SERVERS[0], "livenessProbe")?;
    node.probe(SERVERS[0], "readinessProbe")?;
    node.every_query_resolves(WEB, "10.1.0.1")
}

fn servers_return_at_exchanged_addresses(node: &mut Node) -> Result<()> {
    let former = node.address(SERVERS[0])?;
    node.halt(SERVERS[0])?;
    run_pods(&node.cluster, "web", &[2])?;

    for name in [SERVERS[2], SERVERS[0], SERVERS[1]] {
        node.resume(name);
        node.until(name, |node| node.address(name))?;
    }
    ensure!(node.address(SERVERS[2])? == former);

    node.roll_out()?;
    node.resolves(WEB, "10.1.0.2")
}

/// The agent lacks the permission at first, and the API server lists no server as ready.
fn an_agent_joins_by_pods(node: &mut Node) -> Result<()> {
    let report_servers = |node: &Node, is_ready| {
        SERVERS.iter().try_for_each(|name| {
            node.cluster.set_status("rutter", name, &[&node.address(name)?.to_string()], is_ready)
        })
    };
    report_servers(node, false)?;

    let entry = r#"-retry-join=provider=k8s namespace=rutter label_selector="app.kubernetes.io/component in (server)""#;
    let container = json!({
        "name": "agent",
        "image": "rutter",
        "command": ["/bin/rutter", "agent"],
        "args": ["-node=joiner", "-data-dir=/data", "-retry-interval=500ms", entry],
        "env": [{ "name": "RUTTER_INSECURE", "value": "1" }],
        "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
    });
    let spec = json!({ "serviceAccountName": "rutter", "volumes": [{ "name": "data" }] });
    let sandbox = node.new_sandbox(&json!({ "spec": spec }))?;
    sandbox.mount(&node.cluster, &container)?;

    let agent = sandbox.launch(&node.cluster, &container)?.spawn()?;
    agent.wait_for_output(&["pods is forbidden"])?;
    node.cluster.kubectl("create role -n rutter join --verb=list --resource=pods")?;
    node.cluster
        .kubectl("create rolebinding -n rutter join --role=join --serviceaccount=rutter:rutter")?;
    eventually("the agent", || {
        blackbox::expect::contains(&node.exec(SERVERS[0], "rutter catalog nodes")?, &["joiner"])
    })?;

    finish(&sandbox.exec(&node.cluster, &container, &["rutter", "leave"])?)?;
    report_servers(node, true)
}

fn a_secured_cluster_replaces_a_volume(node: &mut Node) -> Result<()> {
    let server = (node.address(SERVERS[0])?, 8500).into();
    let token = node.cluster.file("management.token").display().to_string();
    let roots = node.cluster.file("roots.pem").display().to_string();

    // The command refuses to begin until gossip has settled after the restarts.
    eventually("operator secure", || {
        Cli::of(server).output(&["operator", "secure", "-token-out", &token])
    })?;
    std::fs::write(&roots, Http::new(server).get("/v1/connect/ca/roots?pem=true")?.text())?;

    node.cluster.kubectl(
        "create secret generic -n rutter rutter-prepare --from-file=management.token --from-file=roots.pem",
    )?;
    apply(&node.cluster, "components: [manifests/secured]")?;
    node.roll_out()?;

    node.lose_volume(SERVERS[1])?;
    node.roll_out()?;
    node.every_query_resolves(WEB, "10.1.0.2")?;

    let client = node.host(Ipv4Addr::new(10, 0, 77, 60))?;
    let replaced = format!("::{}:", node.address(SERVERS[1])?);
    let url = "https://rutter.rutter.svc:8500/v1/rutter/ready";
    node.until("a vote", |_| client.curl(&["--cacert", &roots, "--connect-to", &replaced, url]))?;
    ensure!(client.curl(&["http://rutter.rutter.svc:8500/v1/status/leader"]).is_err());

    // The init container must not need another server when its volume has data.
    SERVERS.iter().try_for_each(|name| node.halt(name))?;
    node.resume(SERVERS[0]);
    node.until("a start alone", |node| node.address(SERVERS[0])).map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_pod_logs_in_with_the_token_of_its_account_as_the_manual_says() -> Result<()> {
    let cluster = ControlPlane::start()?;
    let acl =
        r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
    let server = Launch::dev().hcl(acl).env("NO_PROXY", "*").listen()?;
    let root = server.cli().env("CONSUL_HTTP_TOKEN", "root");
    let page = std::fs::read_to_string(workspace().join("docs/manual/kubernetes.md"))?;
    let mut config: Value = serde_json::from_str(
        page.split("```json").nth(1).and_then(|it| it.split("```").next()).context("no JSON")?,
    )?;
    config["JWKSURL"] = json!(format!("https://{}/openid/v1/jwks", cluster.address));
    config["JWKSCACert"] = json!(std::fs::read_to_string(cluster.file("ca.crt"))?);
    cluster.kubectl("create clusterrolebinding keys --clusterrole=system:service-account-issuer-discovery --group=system:unauthenticated")?;
    eventually("the method", || {
        root.output(&[
            "acl",
            "auth-method",
            "create",
            "-name=pods",
            "-type=jwt",
            &format!("-config={config}"),
        ])
    })?;
    root.output(&[
        "acl",
        "binding-rule",
        "create",
        "-method=pods",
        "-bind-name=${value.account}",
        "-selector=value.namespace == shop",
    ])?;

    cluster.kubectl("create namespace shop")?;
    for (namespace, audience, is_accepted) in
        [("default", "rutter", false), ("shop", "vault", false), ("shop", "rutter", true)]
    {
        cluster.put(
            &path_of("serviceaccounts", namespace),
            &json!({ "metadata": { "name": "web" } }),
        )?;
        std::fs::write(
            cluster.file("jwt"),
            cluster.kubectl(&format!("create token -n {namespace} web --audience={audience}"))?,
        )?;
        let files = [("bearer-token", "jwt"), ("token-sink", "token")]
            .map(|(flag, name)| format!("-{flag}-file={}", cluster.file(name).display()));
        let ran = server.cli().run(&["login", "-method=pods", &files[0], &files[1]])?;
        ensure!((ran.code == 0) == is_accepted, "{namespace} {audience}: {ran:?}");
    }
    let pod = server
        .cli()
        .env("CONSUL_HTTP_TOKEN", std::fs::read_to_string(cluster.file("token"))?.trim());
    pod.output(&["services", "register", "-name=web"])?;
    blackbox::expect::contains(
        &pod.run(&["services", "register", "-name=db"])?.err,
        &["Permission denied"],
    )
}
