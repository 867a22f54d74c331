//! How commands connect to an agent, and their messages and exit codes if that fails.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixListener;

use anyhow::{Result, ensure};
use blackbox::addresses::ClosedPort;
use blackbox::commands::{Cli, Recorder};
use blackbox::server::Launch;

const HOW_TO_START: &str = "\
No agent is running there. Pass -http-addr to use another, or start one:
  rutter dev                  to try things
  rutter init, rutter join    to set this machine up
  systemctl start rutter      if it is set up\n";

#[test]
fn a_refused_connection_has_gos_error_message() -> Result<()> {
    let closed = ClosedPort::reserve()?;
    let at = closed.addr.to_string();
    let cli = Cli::new().env("CONSUL_HTTP_ADDR", &at);
    let refused = format!("dial tcp {at}: connect: connection refused\n");
    let refused = refused + HOW_TO_START;
    let cases: [(&[&str], &str); 8] = [
        (&["kv", "get", "a"], "cannot query the agent: Get \"http://{}/v1/kv/a\": "),
        (&["kv", "put", "a", "b"], "Failed writing data: Put \"http://{}/v1/kv/a\": "),
        (&["kv", "delete", "a"], "cannot delete key a: Delete \"http://{}/v1/kv/a\": "),
        (
            &["kv", "get", "-recurse", "-stale", "a"],
            "cannot query the agent: Get \"http://{}/v1/kv/a?recurse=&stale=\": ",
        ),
        (
            &["members"],
            "cannot retrieve members: Get \"http://{}/v1/agent/members?segment=_all\": ",
        ),
        (&["catalog", "nodes"], "cannot list nodes: Get \"http://{}/v1/catalog/nodes\": "),
        (&["maint"], "cannot query the agent: Get \"http://{}/v1/agent/self\": "),
        (&["info"], "cannot query the agent: Get \"http://{}/v1/agent/self\": "),
    ];
    for (words, text) in cases {
        cli.fails(words, 1, &(text.replace("{}", &at) + &refused))?;
    }
    Ok(())
}

#[test]
fn an_error_of_the_agent_is_printed_with_its_status() -> Result<()> {
    let broken = Recorder::start("500 Internal Server Error", "No cluster leader\n")?;
    let cli = Cli::of(broken.addr);
    let quoted = "Unexpected response code: 500 (No cluster leader)\n";
    cli.fails(&["kv", "get", "a"], 1, &format!("cannot query the agent: {quoted}"))?;
    cli.fails(&["leave"], 1, &format!("cannot leave: {quoted}"))?;
    cli.fails(
        &["operator", "raft", "list-peers"],
        1,
        &format!("Failed to retrieve raft configuration: {quoted}"),
    )
}

#[test]
fn a_flag_overrides_the_environment() -> Result<()> {
    let one = Recorder::start("200 OK", "[\"one\"]")?;
    let other = Recorder::start("200 OK", "[\"two\"]")?;
    let cli = Cli::of(one.addr);
    cli.prints(&["catalog", "datacenters"], "one\n")?;
    let flag = format!("-http-addr={}", other.addr);
    cli.prints(&["catalog", "datacenters", &flag], "two\n")?;
    cli.prints(&["catalog", "datacenters", &format!("-http-addr=http://{}", other.addr)], "two\n")?;
    let diagnostic = "cannot connect to the agent: Unknown protocol scheme: ftp\n";
    cli.fails(&["catalog", "datacenters", "-http-addr=ftp://x"], 1, diagnostic)
}

#[test]
fn flags_become_headers_and_parameters() -> Result<()> {
    let seen = Recorder::start("200 OK", "[]")?;
    let cli = Cli::of(seen.addr)
        .env("CONSUL_HTTP_TOKEN", "from-env")
        .env("CONSUL_HTTP_AUTH", "user:pass")
        .env("CONSUL_NAMESPACE", "team");
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("token");
    std::fs::write(&file, "from-file\n")?;
    let token_file = format!("-token-file={}", file.display());
    let cases: [(&[&str], &str); 3] =
        [(&[], "from-env"), (&["-token=from-flag"], "from-flag"), (&[&token_file], "from-file")];
    for (flags, token) in cases {
        let words = [&["catalog", "datacenters"], flags].concat();
        cli.output(&words)?;
        let head = seen.last().to_lowercase();
        ensure!(head.contains(&format!("x-consul-token: {token}\r\n")), "{head}");
        ensure!(head.contains("authorization: basic dxnlcjpwyxnz\r\n"), "{head}");
    }
    cli.output(&["catalog", "datacenters", "-datacenter=dc2", "-stale"])?;
    let head = seen.last();
    ensure!(
        head.starts_with("GET /v1/catalog/datacenters?dc=dc2&ns=team&stale= HTTP/1.1\r\n"),
        "{head}"
    );
    Ok(())
}

#[test]
fn an_agent_is_reached_through_a_unix_socket() -> Result<()> {
    let server = Launch::dev().start()?;
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("http.sock");
    let listener = UnixListener::bind(&path)?;
    let http = server.http;
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut agent) = TcpStream::connect(http) else { return };
            let (Ok(mut back), Ok(mut reply)) = (agent.try_clone(), client.try_clone()) else {
                return;
            };
            std::thread::spawn(move || std::io::copy(&mut back, &mut reply));
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(n @ 1..) = client.read(&mut bytes) {
                    if agent.write_all(&bytes[..n]).is_err() {
                        return;
                    }
                }
            });
        }
    });
    let cli = Cli::new().env("CONSUL_HTTP_ADDR", &format!("unix://{}", path.display()));
    cli.prints(&["kv", "put", "a", "b"], "Success! Data written to: a\n")?;
    cli.prints(&["kv", "get", "a"], "b\n")?;
    let ran = Cli::new().run(&["kv", "get", "-http-addr=unix:///nowhere.sock", "a"])?;
    let ends = "dial unix /nowhere.sock: connect: no such file or directory\n";
    ensure!(ran.code == 1 && ran.err.ends_with(&format!("{ends}{HOW_TO_START}")), "{ran:?}");
    server.stop()
}

#[test]
fn a_failed_tls_connection_has_a_clear_message() -> Result<()> {
    let server = Launch::dev().start()?;
    let at = server.http.to_string();
    let text = format!(
        "cannot query the agent: Get \"https://{at}/v1/kv/a\": http: server gave HTTP response \
         to HTTPS client\n"
    );
    let cli = Cli::new();
    cli.fails(&["kv", "get", &format!("-http-addr=https://{at}"), "a"], 1, &text)?;
    let cli = cli.env("CONSUL_HTTP_ADDR", &at).env("CONSUL_HTTP_SSL", "true");
    cli.fails(&["kv", "get", "a"], 1, &text)?;
    let ran = cli.run(&["kv", "get", "-ca-file=missing.pem", "a"])?;
    let begins = "Error: cannot connect to the agent: cannot load missing.pem: ";
    ensure!(ran.code == 1 && ran.err.starts_with(begins), "{ran:?}");
    let ran = cli.run(&["kv", "get", "-client-cert=a.pem", "a"])?;
    let expected = "-client-cert and -client-key must be given together";
    ensure!(ran.code == 1 && ran.err.contains(expected), "{ran:?}");
    server.stop()
}

#[test]
fn an_unknown_command_exits_with_127_and_help_with_0() -> Result<()> {
    let cli = Cli::new();
    for words in [&["nonsense"][..], &[]] {
        let ran = cli.run(words)?;
        ensure!(
            ran.code == 127 && ran.out.is_empty() && ran.err.contains("Usage: rutter"),
            "{ran:?}"
        );
    }
    for words in [&["kv", "nonsense"][..], &["kv"], &["kv", "get", "-no-such-flag", "a"]] {
        let ran = cli.run(words)?;
        ensure!(
            ran.code == 1 && ran.out.is_empty() && ran.err.contains("Usage: rutter"),
            "{ran:?}"
        );
    }
    for words in [&["-h"][..], &["-help"], &["--help"], &["kv", "-h"], &["kv", "get", "-help"]] {
        let ran = cli.run(words)?;
        ensure!(
            ran.code == 0 && ran.err.is_empty() && ran.out.contains("Usage: rutter"),
            "{ran:?}"
        );
    }
    let help = cli.output(&["kv", "get", "-h"])?;
    ensure!(help.contains("Examples:\n  $ rutter kv get "), "{help}");
    ensure!(!help.contains("--http-addr"), "the short help has the rare flags: {help}");
    Ok(())
}

#[test]
fn every_error_begins_alike_under_both_names() -> Result<()> {
    let closed = ClosedPort::reserve()?;
    let directory = tempfile::tempdir()?;
    let absent = directory.path().join("absent").display().to_string();

    for cli in [Cli::of(closed.addr), Cli::of(closed.addr).named_consul(directory.path())?] {
        for (line, code, beginning) in [
            ("nonsense", 127, "unrecognized subcommand"),
            ("kv", 1, "a command is missing"),
            ("kv get -nonsense", 1, "unexpected argument"),
            ("kv get", 1, "Missing KEY"),
            ("kv get a", 1, "cannot query the agent"),
            ("kv put a b", 1, "Failed writing data"),
            ("acl token list", 1, "Failed to retrieve"),
            ("intention check a b", 2, "cannot check"),
            ("keyring -list -json", 1, "Get "),
            ("join 127.0.0.1:1", 1, "cannot join"),
            ("lock a true", 1, "cannot query the agent"),
            ("nodes list", 1, "cannot list the machines"),
            ("route list", 1, "Get "),
            ("status", 1, "cannot query the status"),
            ("validate ABSENT", 1, "Config validation failed"),
            ("agent -config-file=ABSENT", 1, ""),
            ("run -name=web -port=1 ABSENT", 1, ""),
            ("access-key list", 1, "cannot list the access keys"),
            ("vip list", 1, "cannot read virtual IPs"),
            ("import mesos-dns-config ABSENT", 1, ""),
            ("marathon-lb --nonsense", 2, "unexpected argument"),
        ] {
            let line = line.replace("ABSENT", &absent);
            let ran = cli.run(&Vec::from_iter(line.split(' ')))?;

            let has_beginning = ran.err.starts_with(&format!("Error: {beginning}"));
            let has_one_prefix = ran.err.to_lowercase().matches("error: ").count() == 1;
            ensure!(ran.code == code && has_beginning && has_one_prefix, "{line}: {ran:?}");
        }
    }
    Ok(())
}

#[test]
fn the_first_screen_fits_and_names_only_commands() -> Result<()> {
    let cli = Cli::new().env("COLUMNS", "80");
    let screen = cli.output(&["-h"])?;
    let all = cli.output(&["help", "all"])?;
    ensure!(screen.lines().count() < 24 && screen.contains("rutter help all"), "{screen}");

    for entry in screen.lines().filter_map(|line| line.strip_prefix("  ")) {
        let name = entry.split(' ').next().unwrap_or_default();
        ensure!(all.contains(&format!("\n  {name} ")), "{name:?} is no command");
    }
    Ok(())
}

#[test]
fn commands_of_absent_features_are_unknown() -> Result<()> {
    let absent = ["exec", "peering"];
    for command in absent {
        let ran = Cli::new().run(&[command, "-h"])?;
        ensure!(ran.code == 127 && ran.out.is_empty(), "{command}: {ran:?}");
    }
    Ok(())
}

#[test]
fn completion_prints_a_script_for_the_shell() -> Result<()> {
    let cli = Cli::new();
    for shell in ["bash", "zsh", "fish"] {
        let script = cli.output(&["completion", shell])?;
        ensure!(script.contains("force-leave") && script.contains("modify-index"), "{shell}");

        let with_one_dash = [" -recurse ", "'-recurse=", " -o recurse "];
        ensure!(with_one_dash.iter().any(|flag| script.contains(flag)), "{shell}");
    }
    let home = tempfile::tempdir()?;
    let at_home = cli.env("HOME", &home.path().display().to_string());
    at_home.fails(&["-autocomplete-install"], 1, "Did not find any shells to install\n")?;
    let file = home.path().join(".bashrc");
    std::fs::write(&file, "x=y\n")?;
    at_home.prints(&["-autocomplete-install"], "")?;
    ensure!(
        std::fs::read_to_string(&file)? == "x=y\nsource <(rutter completion bash)\n",
        "installed"
    );
    at_home.prints(&["-autocomplete-uninstall"], "")?;
    ensure!(std::fs::read_to_string(&file)? == "x=y\n", "uninstalled");
    Ok(())
}
