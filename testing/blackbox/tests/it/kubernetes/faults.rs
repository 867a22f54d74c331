//! A bad day: nothing is removed, the other Services go on, and the report names the cause.

use super::*;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

const WEB: &str = "10.1.0.1:8080";

#[test]
#[ignore = "full tier: other programs"]
fn a_wrong_token_permission_or_annotation_removes_nothing() -> Result<()> {
    let cluster = ControlPlane::start()?;
    ["web", "api"].iter().try_for_each(|it| run_pods(&cluster, it, &[1]))?;
    cluster.allow("reader", "default", &["list", "watch"])?;
    let keys = cluster.account("reader")?;
    let launch = launch(&format!(
        r#"source "kubernetes" "k" {{ {keys} namespaces = ["default"] interval = "1s" }}"#
    ))?;
    let server = launch.start()?;
    serves(&server, "web-default", WEB)?;

    cluster.delete(&path_of("serviceaccounts/reader", "default"))?;
    reports(&server, "sources", &["failing", "status 401"])?;
    serves(&server, "web-default", WEB)?;
    cluster.account("reader")?;
    // As an editor on Windows saves it.
    let token = std::fs::read_to_string(cluster.file("reader"))?.replace('\n', "\r\n");
    std::fs::write(
        cluster.file("reader"),
        Vec::from_iter(format!("\u{feff}{token}").encode_utf16().flat_map(u16::to_le_bytes)),
    )?;
    is_current(&server)?;

    cluster.kubectl("annotate service web consul.hashicorp.com/service-name= consul.hashicorp.com/service-weight=many")?;
    cluster.patch(
        &path_of("services/api", "default"),
        &serde_json::json!({ "spec": { "type": "NodePort" } }),
    )?;
    let causes = ["default/web", "service-name must", "service-weight must", "nodes is forbidden"];
    reports(&server, "sources", &causes)?;
    server.kill()?;
    run_pods(&cluster, "web", &[2])?;
    let server = launch.start()?;
    serves(&server, "web-default", "10.1.0.2:8080")?;
    reports(&server, "sources", &causes)?;
    serves(&server, "api-default", WEB)?;
    ensure!(!server.process.output().contains(token.trim()));
    Ok(())
}

/// Passes requests on, and while it `cuts` ends the second page of each list halfway.
fn cutting_relay(to: SocketAddr, cuts: Arc<AtomicBool>) -> Result<SocketAddr> {
    let pass = move |mut client: TcpStream, cuts: bool| -> Result<u64> {
        let head: Vec<_> = BufReader::new(&client)
            .lines()
            .map_while(Result::ok)
            .take_while(|it| !it.is_empty())
            .collect();
        let line = head.first().map_or("", String::as_str);
        let mut server = TcpStream::connect(to)?;
        server.write_all(
            format!("{line}\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes(),
        )?;
        Ok(std::io::copy(
            &mut server.take(if cuts && line.contains("continue=") { 900 } else { u64::MAX }),
            &mut client,
        )?)
    };
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let cuts = cuts.load(SeqCst);
            std::thread::spawn(move || pass(client, cuts));
        }
    });
    Ok(address)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_list_that_is_cut_publishes_nothing() -> Result<()> {
    let cluster = ControlPlane::start()?;
    for number in 0..500 {
        cluster.post(
            &path_of("endpointslices", "default"),
            &slice(&format!("first-page-{number}"), 1, []),
        )?;
    }
    run_pods(&cluster, "web", &[1])?;
    let cuts = Arc::new(AtomicBool::new(false));
    let launch = launch(&format!(
        r#"source "kubernetes" "k" {{ url = "http://{}" }}"#,
        cutting_relay(cluster.proxy, cuts.clone())?
    ))?;
    serves(&launch.start()?, "web-default", WEB)?;
    cuts.store(true, SeqCst);
    run_pods(&cluster, "web", &[2])?;
    let server = launch.start()?;
    reports(&server, "sources", &["failing", "endpointslices: "])?;
    serves(&server, "web-default", WEB)?;
    cuts.store(false, SeqCst);
    serves(&server, "web-default", "10.1.0.2:8080")
}

#[test]
#[ignore = "full tier: other programs"]
fn a_kubeconfig_is_read_as_by_kubectl_and_its_secrets_are_never_shown() -> Result<()> {
    let cluster = ControlPlane::start()?;
    run_pods(&cluster, "web", &[1])?;
    cluster.allow("reader", "default", &["list", "watch"])?;
    cluster.account("reader")?;
    let file = cluster.file("own");
    let plugin = cluster.file("plugin");
    std::fs::write(&file, "users:\n- name: u\n  user: { token: s3cret\n")?;
    let server = launch(&format!(r#"source "kubernetes" "k" {{ kubeconfig = {file:?} context = "second" namespaces = ["default"] }}"#))?.start()?;
    reports(&server, "sources", &["failing", "kubeconfig"])?;

    std::fs::write(&plugin, "echo $SECRET; echo log in first >&2; exit 3")?;
    let text = format!(
        "current-context: first\nclusters: [{{ name: c, cluster: {{ server: 'https://{}', certificate-authority: ca.crt }} }}]\n\
        contexts: [{{ name: second, context: {{ cluster: c, user: u }} }}]\nusers:\n- name: u\n  user:\n    exec:\n      \
        {{ apiVersion: client.authentication.k8s.io/v1, command: sh, args: [{plugin:?}], env: [{{ name: SECRET, value: s3cret }}] }}\n",
        cluster.address
    );
    std::fs::write(&file, format!("\u{feff}{}", text.replace('\n', "\r\n")))?;
    reports(&server, "sources", &["plug-in", "log in first"])?;
    let credential = r#"{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{"token":"%s"}}"#;
    std::fs::write(&plugin, format!("printf '{credential}' $(cat {:?})", cluster.file("reader")))?;
    serves(&server, "web-default", WEB)?;
    ensure!(!server.process.output().contains("s3cret"), "{}", server.process.output());
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn unusual_kubeconfigs_work_or_get_their_cause() -> Result<()> {
    let cluster = ControlPlane::start()?;
    run_pods(&cluster, "web", &[1])?;
    cluster.allow("reader", "default", &["list", "watch"])?;
    cluster.account("reader")?;

    let version_1 = "openssl req -new -key admin.key -subj /CN=old | openssl x509 -req -CA ca.crt -CAkey ca.key -out v1.crt";
    ensure!(cluster.command("sh").args(["-c", version_1]).status()?.success());

    let clean = std::fs::read_to_string(cluster.file("kubeconfig"))?;
    let token = std::fs::read_to_string(cluster.file("reader"))?;
    let with_user = |user: &str| {
        clean.replace("{ client-certificate: admin.crt, client-key: admin.key }", user)
    };
    let working = [
        clean.replace("https://", ""),
        format!("current-context: other\n{clean}"),
        format!("{clean}- name: unused\n  context: {{ user: admin }}\n"),
        clean.replace(
            "users:\n",
            "users:\n- { name: unused, user: { auth-provider: { name: gcp, config: null } } }\n",
        ),
        clean.replace("client-key:", "token: '', client-certificate-data: '', client-key:"),
        clean.replace("client-key:", "exec: { command: no-such-plug-in }, client-key:"),
        with_user(&format!("\n    token: |\n      {token}")),
    ];
    let failing = [
        (with_user(r#"{ token: "s3cret\nmore" }"#), "not one line"),
        (clean.replace("https://", "ftp://"), "must be like https"),
        (clean.replace("admin.crt", "v1.crt"), "version 1"),
        (clean.replace("ca.crt", "api.crt"), "cannot be that certificate itself"),
    ];

    let mut blocks = String::new();
    for (number, content) in
        working.iter().chain(failing.iter().map(|(content, _)| content)).enumerate()
    {
        let file = cluster.file(&format!("config-{number}"));
        std::fs::write(&file, content)?;
        blocks += &format!(
            r#"source "kubernetes" "k{number}" {{ kubeconfig = {file:?} prefix = "k{number}-" namespaces = ["default"] }} "#
        );
    }
    let server = launch(&blocks)?.start()?;

    for number in 0..working.len() {
        serves(&server, &format!("k{number}-web-default"), WEB)?;
    }
    reports(&server, "sources", &failing.map(|(_, cause)| cause))?;

    let output = server.process.output();
    ensure!(!output.contains("panicked") && !output.contains("s3cret"), "{output}");
    Ok(())
}
