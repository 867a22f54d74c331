//! Credentials, the region and endpoints. The fake verifies each signature.

use blackbox::commands::Cli;
use blackbox::tools::{printed, require};
use fakes::ecs::arn;

use super::*;

/// A launch whose environment has a key that the fake does not know.
fn with_wrong_environment(ecs: &Ecs, launch: Launch, keys: &str) -> Launch {
    with_source(launch, &ecs.url(), &format!("{QUICK} {keys}"))
        .env("AWS_ACCESS_KEY_ID", "AKIDOTHER")
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_key_in_a_file_counts_before_the_environment_and_is_read_again_when_it_is_rejected()
-> Result<()> {
    let ecs = web(1)?;
    let launch = Launch::dev();
    let file = launch.dir().join("key");
    let keys = format!(r#"access_key_id = "{ACCESS_KEY_ID}" secret_access_key_file = {file:?}"#);
    let server = with_wrong_environment(&ecs, launch, &keys).args(&["-log-level=trace"]).start()?;
    wait_for_diagnostic(&server, &["no credentials for AWS", "No such file"])?;
    std::fs::write(&file, SECRET_ACCESS_KEY)?;
    web_has(&server, &[1])?;

    ecs.account().secret = Some("the-next-secret");
    wait_for_diagnostic(&server, &["AWS rejects the credentials", "InvalidSignatureException"])?;
    ecs.account().task("web", "t2", "10.0.0.2");
    std::fs::write(&file, "the-next-secret\n")?;
    web_has(&server, &[1, 2])?;
    let output = server.process.output();
    ensure!(
        !output.contains(SECRET_ACCESS_KEY) && !output.contains("the-next-secret"),
        "a secret was logged"
    );
    Ok(())
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_profile_has_the_key_with_which_a_role_is_assumed() -> Result<()> {
    let ecs = web(0)?;
    let launch = Launch::dev();
    {
        // With a host, so that a call of EC2 is signed with the role too.
        let mut account = ecs.account();
        account.role = Some("agreed");
        account.service("web", "host");
        account.host("h1", "i-1");
        account.machines.insert("i-1".into(), "10.0.0.1".into());
        account.task_on("web", "t1", "h1", json!([]));
    }
    let profile = format!(
        "[ops]\naws_access_key_id={ACCESS_KEY_ID}\naws_secret_access_key={SECRET_ACCESS_KEY}\n"
    );
    std::fs::write(launch.dir().join("aws-credentials"), profile)?;
    let keys = r#"profile = "ops" assume_role_arn = "arn:aws:iam::123456789012:role/reader" external_id = "agreed""#;
    let server = with_wrong_environment(&ecs, launch, keys).args(&["-log-level=trace"]).start()?;
    web_has(&server, &[1])?;
    more_calls(&ecs, "ListTasks", 3)?;
    ensure!(ecs.account().calls_of("AssumeRole") == 1, "the role's key is kept");
    let output = server.process.output();
    ensure!(
        !output.contains(SECRET_ACCESS_KEY) && !output.contains("the-token-of-the-role"),
        "a secret was logged"
    );
    wait_for_diagnostic(&start(&ecs, "")?, &["AWS denies access", "ListClusters"])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn the_endpoints_of_the_block_count_before_those_of_the_environment() -> Result<()> {
    let ecs = web(0)?;
    let ec2 = Ecs::start(2)?;
    let general = Ecs::start(3)?;
    for fake in [&ecs, &ec2] {
        fake.account().is_public = true;
    }
    ecs.account().service("web", "host")["loadBalancers"] =
        json!([{ "targetGroupArn": "a", "containerPort": 80 }]);
    ecs.account().host("h1", "i-1");
    ecs.account().task_on("web", "t1", "h1", json!([]));
    ec2.account().machines.insert("i-1".into(), "10.0.0.1".into());
    let keys = format!(
        "{QUICK} anonymous = true target_health = true endpoint = {:?} ec2_endpoint = {:?} clusters = [{:?}]",
        ecs.url(),
        ec2.url(),
        arn("cluster/prod"),
    );
    let launch =
        with_source(Launch::dev(), &general.url(), &keys).env("AWS_ACCESS_KEY_ID", "AKIDOTHER");
    let server = launch.env("AWS_ENDPOINT_URL_ELASTIC_LOAD_BALANCING_V2", ec2.url()).start()?;
    web_has(&server, &[1])?;
    more_calls(&ec2, "DescribeTargetHealth", 1)?;
    let calls = general.account().calls.clone();
    ensure!(calls.is_empty(), "{calls:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn all_calls_use_the_proxy_of_the_environment() -> Result<()> {
    // The fake ignores the host in a request's URL, so it can be its own proxy.
    let proxy = web(1)?;
    let behind = Ecs::start(2)?;
    let keys = format!(r#"{QUICK} queue_url = "{}/123456789012/events""#, behind.url());
    let mut launch = with_source(Launch::dev(), &behind.url(), &keys);
    for (name, value) in [("HTTP_PROXY", proxy.url()), ("NO_PROXY", String::new())] {
        launch = launch.env(name, &value).env(&name.to_lowercase(), &value);
    }
    let server = launch.start()?;
    web_has(&server, &[1])?;
    more_calls(&proxy, "ReceiveMessage", 1)?;
    let calls = behind.account().calls.clone();
    ensure!(calls.is_empty(), "{calls:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn the_calls_of_ecs_and_sts_trust_the_ca_bundle() -> Result<()> {
    require(&["haproxy"]);
    let ecs = web(1)?;
    ecs.account().role = Some("agreed");

    let directory = tempfile::tempdir()?;
    let files = directory.path();
    for words in [&["tls", "ca", "create"][..], &["tls", "cert", "create", "-server"]] {
        let mut command = Cli::new().command(words);
        command.current_dir(files);
        printed(command)?;
    }

    // HAProxy terminates TLS in front of the fake.
    let certificate = files.join("dc1-server-consul-0.pem");
    std::fs::copy(
        files.join("dc1-server-consul-0-key.pem"),
        certificate.with_extension("pem.key"),
    )?;
    let address = format!("127.0.0.1:{}", testkit::reserve_port());
    let config = files.join("haproxy.cfg");
    let listener = format!(
        "listen aws\n bind {address} ssl crt {certificate:?}\n server fake {}\n",
        ecs.http.addr
    );
    std::fs::write(&config, listener)?;
    let _proxy = Launch::bare(&["-db", "-n", "100", "-f"])
        .program("haproxy".as_ref())
        .args(&[config])
        .spawn()?;

    let keys =
        r#"assume_role_arn = "arn:aws:iam::123456789012:role/reader" external_id = "agreed""#;
    let url = format!("https://{address}");
    let distrusting = with_source(Launch::dev(), &url, keys).start()?;
    wait_for_diagnostic(&distrusting, &["UnknownIssuer"])?;

    let bundle = files.join("bundle.pem");
    std::fs::write(&bundle, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")?;
    let server = with_source(Launch::dev(), &url, keys).env("AWS_CA_BUNDLE", &bundle).start()?;
    wait_for_diagnostic(&server, &["CA bundle cannot be used", "line 1 is damaged"])?;

    let plain = with_source(Launch::dev(), &ecs.url(), keys).env("AWS_CA_BUNDLE", &bundle);
    web_has(&plain.start()?, &[1])?;

    std::fs::rename(files.join("consul-agent-ca.pem"), &bundle)?;
    web_has(&server, &[1])
}
