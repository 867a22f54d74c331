//! A release through scaling, rollbacks and a reinstallation. The steps share one control plane, which is costly to start.

use super::*;

const VALUES: &str = "
image: { repository: rutter }
source: { enabled: false }
admissionPolicies: { enabled: true }
agent: { replicas: 1 }
server:
  replicas: 1
  extraConfig: { autopilot: { server_stabilization_time: 0s } }
";

const NO_MAJORITY: &str = "would leave no majority";

#[test]
#[ignore = "full tier: other programs"]
fn a_release_keeps_its_data_and_secrets_through_scaling_and_rollbacks() -> Result<()> {
    programs();
    helm_program();

    on_own_machine(TOOLS, || {
        Node::with(|node| {
            upgrade_from_ordinary_secrets(&node.cluster)?;
            a_rollback_keeps_replaced_secrets(&node.cluster)?;
            added_pods_join_the_single_server(node)?;
            nothing_takes_the_majority_away(&node.cluster)?;
            shrink_and_reinstall(node)
        })
    })
}

fn helm(cluster: &ControlPlane, words: &str) -> Result<String> {
    let mut helm = cluster.command(helm_program());
    helm.args(["-n", "rutter"]).args(words.split_whitespace());
    printed(helm)
}

fn scale(cluster: &ControlPlane, replicas: u32) -> Result<String> {
    cluster.kubectl(&format!("scale -n rutter statefulset/rutter-server --replicas={replicas}"))
}

fn all_secrets(cluster: &ControlPlane) -> Result<Vec<Texts>> {
    let names = ["rutter-secrets", "rutter-ca", "rutter-server-tls", "rutter-agent-tls"];
    names.iter().map(|name| secret(cluster, name)).collect()
}

fn is_ready_with_the_data(node: &mut Node, server: &str) -> Result<()> {
    node.until(server, |node| node.probe(server, "readinessProbe"))?;
    contains(&node.exec(server, "rutter kv get -stale colour")?, &["red"])
}

/// Revision 1 imitates the earlier charts: its Secrets are ordinary objects, and it has no admission policies.
fn upgrade_from_ordinary_secrets(cluster: &ControlPlane) -> Result<()> {
    fs::write(cluster.file("values.yaml"), VALUES)?;
    std::os::unix::fs::symlink(chart(), cluster.file("chart"))?;

    let rendered = helm(
        cluster,
        "template rutter ./chart -f values.yaml --set=admissionPolicies.enabled=false",
    )?;
    let manifests = Vec::from_iter(rendered.lines().filter(|line| !line.contains("helm.sh/")));
    let defaults = fs::read_to_string(chart().join("values.yaml"))?;
    let defaults = defaults.replace("admissionPolicies: {}\n", "");

    fs::create_dir_all(cluster.file("earlier/templates"))?;
    fs::copy(chart().join("Chart.yaml"), cluster.file("earlier/Chart.yaml"))?;
    fs::write(cluster.file("earlier/values.yaml"), defaults)?;
    fs::write(cluster.file("earlier/templates/all.yaml"), manifests.join("\n"))?;

    // Client-side apply, as in Helm 3, overwrites a user's changes without reporting a conflict.
    helm(
        cluster,
        "install rutter ./earlier -f values.yaml --create-namespace --server-side=false",
    )?;
    let before = all_secrets(cluster)?;

    helm(cluster, "upgrade rutter ./chart --reuse-values")?;
    ensure!(all_secrets(cluster)? == before, "the upgrade has changed a secret");
    Ok(())
}

/// Ends with a certificate that was issued for another domain, with which the servers of the next step must work.
fn a_rollback_keeps_replaced_secrets(cluster: &ControlPlane) -> Result<()> {
    let path = path_of("secrets/rutter-secrets", "rutter");
    let keys = json!({ "management-token": "replaced", "gossip-key": GOSSIP_KEY });
    cluster.patch(&path, &json!({ "stringData": keys }))?;

    // The API server loads new policies in the background.
    eventually("the policy", || {
        let trial = format!("{path}?dryRun=All&fieldManager=helm");
        let result = cluster.patch(&trial, &json!({ "stringData": { "dns-token": "old" } }));
        fails_with(result.map(|it| it.to_string()), "would bring back a secret")
    })?;
    fails_with(helm(cluster, "rollback rutter 1"), "would bring back a secret")?;

    upgrade(cluster, "")?;
    upgrade(cluster, "--set=domain=example")?;
    let before = all_secrets(cluster)?;

    helm(cluster, "rollback rutter 2")?;
    ensure!(all_secrets(cluster)? == before, "the rollback has changed a secret");
    ensure!(secret(cluster, "rutter-secrets")?["management-token"] == "replaced");
    Ok(())
}

fn added_pods_join_the_single_server(node: &mut Node) -> Result<()> {
    node.start_dns()?;
    node.roll_out()?;
    node.until("a write", |node| node.exec(SERVERS[0], "rutter kv put colour red"))?;

    scale(&node.cluster, 3)?;
    is_ready_with_the_data(node, SERVERS[1])?;
    is_ready_with_the_data(node, SERVERS[2])?;
    node.until("a healthy cluster", |node| node.exec(SERVERS[0], "rutter operator health"))?;

    // The Pod's configuration still says that one server is enough.
    node.lose_volume(SERVERS[0])?;
    is_ready_with_the_data(node, SERVERS[0])
}

fn nothing_takes_the_majority_away(cluster: &ControlPlane) -> Result<()> {
    fails_with(scale(cluster, 1), NO_MAJORITY)?;
    fails_with(upgrade(cluster, ""), "server.replicas=1 would leave no majority")?;
    fails_with(helm(cluster, "rollback rutter 2"), NO_MAJORITY)
}

/// Follows the manual's steps from three servers to one, and also uninstalls the release while it is stopped.
fn shrink_and_reinstall(node: &mut Node) -> Result<()> {
    for server in [SERVERS[2], SERVERS[1]] {
        let removal =
            format!("rutter operator raft remove-peer -address={}:8300", node.address(server)?);
        node.until("the removal", |node| node.exec(SERVERS[0], &removal))?;
    }

    let before = all_secrets(&node.cluster)?;
    scale(&node.cluster, 0)?;
    helm(&node.cluster, "uninstall rutter")?;
    node.roll_out()?;

    let cluster = &node.cluster;
    fails_with(upgrade(cluster, ""), "delete their claims")?;
    cluster
        .kubectl("delete pvc -n rutter --wait=false data-rutter-server-1 data-rutter-server-2")?;

    let mut copy = cluster.get(&path_of("secrets/rutter-secrets", "rutter"))?;
    copy["metadata"] = json!({ "name": "rutter-secrets" });
    cluster.delete(&path_of("secrets/rutter-secrets", "rutter"))?;
    fails_with(upgrade(cluster, ""), "The volumes of earlier servers exist")?;
    cluster.post(&path_of("secrets", "rutter"), &copy)?;

    upgrade(cluster, "--set=domain=example")?;
    ensure!(all_secrets(cluster)? == before, "the installation has changed a secret");
    is_ready_with_the_data(node, SERVERS[0])
}
