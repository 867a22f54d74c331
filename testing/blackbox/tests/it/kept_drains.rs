//! Deployment scripts meet drains that outlive their instances, and the commands say what they know.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::{Cli, dev_agent};
use blackbox::expect::contains;
use blackbox::server::Launch;
use fakes::http::Reply;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Each line has a command, its exit code, and a part of what it prints. Without that part, stderr must be empty.
fn play(cli: &Cli, script: &str) -> Result<()> {
    for line in script.lines().filter(|line| !line.is_empty()) {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let ran = cli.run(&Vec::from_iter(cells[0].split(' ')))?;

        let fits = match cells.get(2) {
            Some(part) => ran.out.contains(part) || ran.err.contains(part),
            None => ran.err.is_empty(),
        };
        ensure!(
            fits && ran.code.to_string() == cells[1] && !ran.out.contains("Warning"),
            "{line}: {ran:?}"
        );
    }

    Ok(())
}

/// Plays the script at the client agent `a1`, whose server has this configuration.
fn play_at_an_agent(configuration: &str, script: &str) -> Result<()> {
    let server = Launch::durable().hcl(configuration).start()?;
    let flags = ["-node=a1", "-join", &server.gossip.to_string()];
    let agent = Launch::client().args(&flags).listen()?;
    let cli = agent.cli();

    eventually("the agent's node", || contains(&cli.output(&["catalog", "nodes"])?, &["a1"]))?;
    play(&cli, script)
}

#[test]
fn a_drain_keeps_what_the_operator_selected() -> Result<()> {
    play_at_an_agent(
        r#"drain_scope = "program""#,
        "services register -name=web -id=web-81 -port=81        | 0
         drain web@a1 -force -reason=disk                       | 0
         services deregister -id=web-81                         | 0
         services register -name=web -id=web-82 -port=82        | 0 | (disk); to serve it, run `rutter drain -undo web-82@a1`
         services find web                                      | 2 | no healthy instance
         services register -name=web -id=v2 -port=83 -tag=blue  | 0
         services find web -id=v2                               | 0 | :83
         services find web -id=web-82                           | 2 | no healthy instance web-82
         services deregister -id=web-82                         | 0
         drain -list                                            | 0 | web-*
         drain web@a1 -undo -wait                               | 0
         drain -list                                            | 0 | No drain

         drain web -tag=bleu                                    | 1 | has the tag
         drain web@ -tag=blue                                   | 1 | has no node
         drain web -tag=blue -force -wait                       | 0 | v2 on a1 is draining
         services register -name=web -id=v3 -port=84 -tag=blue  | 0 | rutter drain -undo web -tag=blue
         services register -name=web -id=v2 -port=83 -tag=green | 0
         services deregister -id=v3                             | 0
         drain web -list                                        | 0 | blue
         drain web -tag=blue -undo                              | 0 | has ended
         services register -name=web -id=v3 -port=84 -tag=blue  | 0

         drain web@a1 -force -scope=service                     | 0
         services register -name=web -id=v4 -port=85            | 0 | an earlier drain withholds v4",
    )
}

#[test]
fn by_default_a_drained_machine_gets_no_traffic_for_a_new_instance() -> Result<()> {
    play_at_an_agent(
        "",
        "services register -name=web -id=v1 -port=81 | 0
         drain web@a1 -force                         | 0
         services register -name=web -id=v2 -port=82 | 0 | an earlier drain withholds v2
         services find web                           | 2 | no healthy instance",
    )
}

#[test]
fn with_force_a_tag_is_drained_before_its_first_instance_starts() -> Result<()> {
    play_at_an_agent(
        "",
        "drain web -tag=green                                   | 1 | with -force
         drain web -tag=green -force -wait                      | 0 | No instance has that tag yet
         services register -name=web -id=v2 -port=82 -tag=green | 0 | rutter drain -undo web -tag=green
         services find web                                      | 2 | no healthy instance
         drain web -tag=green -undo -wait                       | 0
         services find web                                      | 0 | :82",
    )
}

#[test]
fn a_setting_makes_a_drain_end_with_its_registration() -> Result<()> {
    play_at_an_agent(
        r#"drain_scope = "registration""#,
        "services register -name=web -port=81 | 0
         drain web@a1 -force -wait -reason=fs | 0
         drain list                           | 0 | fs
         drain list web                       | 0 | fs
         drain list db                        | 0 | No drain
         services deregister -id=web          | 0
         services register -name=web -port=82 | 0
         services find web                    | 0 | :82
         drain list                           | 0 | No drain",
    )
}

#[test]
fn ending_a_drain_does_not_call_a_withheld_instance_in_use() -> Result<()> {
    play_at_an_agent(
        "",
        "services register -name=web -port=81 | 0
         maint -enable -service=web           | 0
         drain web@a1 -force                  | 0
         drain web@a1 -undo                   | 0 | maintenance withholds it; see `rutter why web@a1`
         maint -disable -service=web          | 0
         services find web -wait              | 0 | :81
         drain web@a1 -force                  | 0
         drain web@a1 -undo                   | 0 | web on a1 is in use",
    )
}

#[test]
fn a_registration_in_the_catalog_overwrites_no_drain() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let body = r#"{"Node": "n2", "Address": "10.0.0.6", "Service": {"Service": "web"},
        "Check": {"CheckID": "_drain:web", "ServiceID": "web", "Status": "passing"}}"#;

    server.client().register_in_catalog(body)?;
    play(&cli, "drain web@n2 -force | 0")?;
    server.client().register_in_catalog(body)?;
    play(&cli, "services find web | 2 | no healthy instance")
}

#[test]
#[ignore = "full tier: other programs"]
fn a_slip_in_a_registration_gets_a_warning_and_leads_to_no_other_port() -> Result<()> {
    let (server, cli) = dev_agent()?;
    play(
        &cli,
        "services register -name=a -port=80800                 | 0 | Warning: no client can use the port
         services register -name=b -address=10.0.0.5:80        | 0 | Warning: no client can use the address
         services register -name=c -port=80 -service-port=9000 | 0 | Warning: no proxy serves
         services register -name=d -port=80 -check-failures=3  | 1 | needs -check-http
         converge                                              | 0",
    )?;

    contains(&format!("{:?}", server.dig("a.service.consul SRV")?.answer), &["1 1 0 "])
}

#[test]
fn a_check_sends_its_header_and_tolerates_failures() -> Result<()> {
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    let page = move |request: &fakes::http::Request| {
        let is_first = counter.fetch_add(1, Ordering::Relaxed) == 0;
        let passes = is_first && request.header("x-key") == Some("a=b");
        Reply::of(if passes { 200 } else { 500 }, "text/plain", String::new())
    };
    let program = fakes::http::Server::start("127.0.0.1:0".parse()?, 1, Box::new(page))?;

    let (_server, cli) = dev_agent()?;
    let flags = "-check-http=/ -check-header=X-Key:a=b -check-failures=100";
    play(&cli, &format!("services register -name=web -port={} {flags} | 0", program.addr.port()))?;

    eventually("a failed check", || {
        ensure!(requests.load(Ordering::Relaxed) >= 3);
        Ok(())
    })?;
    play(&cli, "services find web -wait=30s | 0")
}

#[test]
fn a_long_wait_says_what_it_waits_for() -> Result<()> {
    let (server, cli) = dev_agent()?;
    server.client().register_service(r#"{"Name": "web", "Check": {"TTL": "1h"}}"#)?;
    play(&cli, "drain web@n1 -force | 0")?;

    let directory = tempfile::tempdir()?;
    let no_agent = format!("-http-addr=unix://{}/absent.sock", directory.path().display());

    for (line, expected) in [
        (&*format!("services find web -wait=30s {no_agent}"), "absent.sock"),
        ("services find web -id=web -wait=30s", "is critical"),
        ("drain web@n1 -undo -wait -timeout=30s", "its checks have not passed"),
    ] {
        let mut command = cli.command(&Vec::from_iter(line.split(' ')));
        let mut child = command.stderr(Stdio::piped()).spawn()?;
        let mut printed =
            BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
        let has_said_it =
            printed.any(|it| it.starts_with("Still waiting for") && it.contains(expected));

        child.kill()?;
        child.wait()?;
        ensure!(has_said_it, "{line}");
    }

    Ok(())
}
