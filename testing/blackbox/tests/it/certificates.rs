//! The certificate authority: what it signs is verified by OpenSSL, and its key stays in the files of the servers.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, eventually};
use blackbox::commands::Cli;
use blackbox::http::Http;
use blackbox::json::text;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::tools::{require, run};
use serde_json::{Value, json};

const ROOTS: &str = "/v1/connect/ca/roots";
const CONFIGURATION: &str = "/v1/connect/ca/configuration";
const LEAF: &str = "/v1/agent/connect/ca/leaf";
const ENABLED: &str = "connect { enabled = true }";

/// Checks that a client which trusts only this root accepts a certificate.
fn verify(leaf: &Value, root: &Value) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let [chain, trusted] =
        ["chain", "root"].map(|it| directory.path().join(it).display().to_string());
    fs::write(&chain, text(&leaf["CertPEM"]))?;
    fs::write(&trusted, text(&root["RootCert"]))?;
    run(&[
        "openssl",
        "verify",
        "-purpose",
        "sslserver",
        "-CAfile",
        &trusted,
        "-untrusted",
        &chain,
        &chain,
    ])
    .map(drop)
}

fn roots(http: &mut Http) -> Result<Vec<Value>> {
    http.get_json(ROOTS)?["Roots"].as_array().cloned().context("no roots")
}

/// The next certificate of a service, by a blocking query.
fn next(http: &mut Http, old: &Value) -> Result<Value> {
    let new = http.get_json(&format!(
        "{LEAF}/{}?index={}&wait=1m",
        text(&old["Service"]),
        old["ModifyIndex"]
    ))?;
    ensure!(new["ModifyIndex"].as_u64() > old["ModifyIndex"].as_u64(), "{}", new["ModifyIndex"]);
    ensure!(new["PrivateKeyPEM"] != old["PrivateKeyPEM"]);
    Ok(new)
}

/// The files below a directory that contain a private key.
fn key_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(key_files(&path)?);
        } else if fs::read(&path)
            .is_ok_and(|it| String::from_utf8_lossy(&it).contains("PRIVATE KEY"))
        {
            found.push(path);
        }
    }
    Ok(found)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_client_agent_gets_certificates_across_a_rotation_and_no_key_of_a_root() -> Result<()> {
    require(&["openssl"]);
    let launch = Launch::durable().hcl(ENABLED);
    let server = launch.start()?;
    let data = launch.dir().join("data");
    ensure!(!data.join("ca").exists(), "the authority is created at its first use");
    let joining = Launch::client_of(&server, "c1");
    let agent = joining.listen()?;
    let mut http = agent.client();
    let first = eventually("a certificate", || http.get_json(&format!("{LEAF}/web")))?;
    let domain = http.get_json("/v1/agent/connect/ca/roots")?["TrustDomain"].take();
    ensure!(first["ServiceURI"] == format!("spiffe://{}/ns/default/dc/dc1/svc/web", text(&domain)));
    ensure!(http.get_json(&format!("{LEAF}/web"))? == first, "it is cached");

    let waited = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| next(&mut agent.client(), &first));
        agent.cli().prints(&["connect", "ca", "rotate"], "Root rotated!\n")?;
        waiting.join().expect("no panic")
    })?;
    let [old, new] = &roots(&mut http)?[..] else { anyhow::bail!("two roots are listed") };
    ensure!(old["Active"] == false && new["Active"] == true);
    verify(&first, old)?;
    verify(&waited, old)?;
    verify(&waited, new)?;
    ensure!(verify(&first, new).is_err());

    let keys = key_files(&data)?;
    ensure!(keys.len() == 2 && keys.iter().all(|key| key.starts_with(data.join("ca"))), "{keys:?}");
    ensure!(keys[0].metadata()?.permissions().mode() & 0o777 == 0o600);
    ensure!(key_files(joining.dir())?.is_empty());
    Ok(())
}

#[test]
fn certificates_are_renewed_and_a_former_root_is_removed() -> Result<()> {
    let block = r#"connect { ca_config { leaf_cert_ttl = "2s" skip_validate = true } }"#;
    let server = Launch::dev().hcl(block).start()?;
    let mut http = server.client();
    let first = http.get_json(&format!("{LEAF}/web"))?;
    next(&mut http, &first)?;
    http.put_ok(CONFIGURATION, r#"{"Config": {"PrivateKeyBits": 384}}"#)?;
    eventually("only the new root", || {
        let left = roots(&mut http)?;
        ensure!(
            left.len() == 1
                && left[0]["PrivateKeyBits"] == 384
                && left[0]["IntermediateCerts"].is_null()
        );
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_given_key_is_not_shown_and_its_loss_is_healed() -> Result<()> {
    require(&["openssl"]);
    let launch = Launch::durable().args(&["-hcl", ENABLED, "-log-level", "trace"]);
    let server = launch.start()?;
    let data = launch.dir().join("data");
    ensure!(
        Cli::new()
            .command(&["tls", "ca", "create"])
            .current_dir(launch.dir())
            .output()?
            .status
            .success()
    );
    let read = |name: &str| fs::read_to_string(launch.dir().join(name));
    let root = read("consul-agent-ca.pem")?;
    let key = read("consul-agent-ca-key.pem")?;
    let mut http = server.client();
    for wrong in [
        json!({"Provider": "vault"}),
        json!({"Config": {"RootCert": root}}),
        json!({"Config": {"PrivatKey": key}}),
        json!({"Config": {"PrivateKey": "x"}}),
        json!({"Config": {"LeafCertTTL": "1m"}}),
    ] {
        http.put(CONFIGURATION, wrong.to_string())?.expect_status(400)?;
    }
    http.put_ok(
        CONFIGURATION,
        json!({"Config": {"RootCert": root, "PrivateKey": key}}).to_string(),
    )?;
    verify(&http.get_json(&format!("{LEAF}/web"))?, &json!({"RootCert": root}))?;
    let secret = key.lines().nth(1).context("an empty key")?;
    for shown in [
        http.get(CONFIGURATION)?.text(),
        http.get("/v1/agent/self")?.text(),
        server.process.output(),
    ] {
        ensure!(!shown.contains(secret));
    }
    ensure!(key_files(&data)?.iter().all(|file| file.starts_with(data.join("ca"))));

    server.stop()?;
    fs::remove_dir_all(data.join("ca"))?;
    let server = launch.start()?;
    let mut http = server.client();
    let cli = server.cli();
    let failed = http.get(&format!("{LEAF}/web"))?.expect_status(500)?.text();
    ensure!(
        failed.contains("is lost") && failed.contains("-force-without-cross-signing"),
        "{failed}"
    );
    server.process.wait_for_output(&["cannot sign certificates"])?;
    ensure!(cli.output(&["connect", "ca", "rotate"]).is_err());
    cli.output(&["connect", "ca", "rotate", "-force-without-cross-signing"])?;
    verify(&http.get_json(&format!("{LEAF}/web"))?, roots(&mut http)?.last().context("no root")?)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_without_the_key_gets_it_and_signs_without_the_others() -> Result<()> {
    on_own_machine(&["openssl", "ip"], || {
        Cluster::with_hosts(3, |cluster| {
            cluster
                .nodes
                .iter_mut()
                .for_each(|node| node.flags.extend(["-hcl".to_owned(), ENABLED.to_owned()]));
            let leader = cluster.start_all()?;
            let [follower, other] = cluster.others(leader);
            let root = eventually("a root", || roots(&mut cluster.nodes[other].http()))?.remove(0);
            let keys = cluster.nodes[follower].data().join("ca");
            let has_key = || {
                eventually("the key", || {
                    fs::read_dir(&keys)?
                        .flatten()
                        .find(|it| it.path().extension() == Some("pem".as_ref()))
                        .context("none")
                })
            };
            has_key()?;
            cluster.nodes[follower].take().kill()?;
            fs::remove_dir_all(&keys)?;
            cluster.nodes[follower].start()?;
            has_key()?;
            [leader, other].into_iter().try_for_each(|nth| cluster.nodes[nth].take().kill())?;
            let mut http = cluster.nodes[follower].http();
            verify(&eventually("a certificate", || http.get_json(&format!("{LEAF}/web")))?, &root)
        })
    })
}

#[test]
fn only_the_roots_are_open_and_intentions_authorize() -> Result<()> {
    let block =
        r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "t" } }"#;
    let server = Launch::dev().hcl(block).listen()?;
    let mut http = server.client();
    let leaf = eventually("the token", || http.get_json(&format!("{LEAF}/a%20b?token=t")))?;
    http.get_json(ROOTS)?;
    http.get_json("/v1/agent/connect/ca/roots")?;
    http.get(&format!("{LEAF}/a%20b"))?.expect_status(403)?;
    http.get(CONFIGURATION)?.expect_status(403)?;
    http.put(CONFIGURATION, "{}")?.expect_status(403)?;
    let body = json!({"Target": "db", "ClientCertURI": leaf["ServiceURI"]}).to_string();
    let authorize = |token: &str| {
        server.client().send(
            "POST",
            &format!("/v1/agent/connect/authorize?token={token}"),
            body.as_bytes(),
        )
    };
    authorize("")?.expect_status(403)?;
    ensure!(authorize("t")?.json()?["Authorized"] == false);
    let check = "/v1/connect/intentions/check?source=a%20b&destination=db&token=t";
    ensure!(http.get_json(check)?["Allowed"] == false, "the default policy decides");
    http.put_ok(
        "/v1/connect/intentions/exact?source=a%20b&destination=db&token=t",
        r#"{"Action": "allow"}"#,
    )?;
    ensure!(authorize("t")?.json()?["Authorized"] == true);
    ensure!(http.get_json(check)?["Allowed"] == true);
    Ok(())
}

#[test]
fn a_server_has_no_authority_unless_it_is_enabled() -> Result<()> {
    for launch in [Launch::durable(), Launch::dev().hcl("connect { enabled = false }")] {
        let server = launch.start()?;
        ensure!(
            server
                .client()
                .get(ROOTS)?
                .expect_status(500)?
                .text()
                .starts_with("Connect must be enabled")
        );
    }
    Ok(())
}
