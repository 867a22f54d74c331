//! What can go wrong. Traffic goes on in the last good state, and the cause is reported.

use super::edge::{self, App, Edge, end, get, wait};
use crate::configuration::Map;
use crate::process::{Process, Setup};
use crate::renaming;
use crate::version::Version;
use nix::sys::signal::Signal;
use std::fs;
use std::net::TcpListener;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn an_app_that_haproxy_rejects_costs_only_itself() {
    let edge = Edge::new();
    let bad = |id: &str, bind: &str, line: &str| App {
        bind: bind.into(),
        line: line.into(),
        ..App::new(id)
    };
    edge.set(vec![
        App::new("/a"),
        bad("/bind", "nonsense", ""),
        App::new("/b"),
        bad("/line", "", "balance nonsense"),
        // HAProxy names no line for it.
        bad("/late", "", "use-server none if TRUE"),
        App::new("/c"),
    ]);
    edge.deploy().await.unwrap();
    let reasons = edge.refused();
    let refused: Vec<&str> = reasons.keys().map(|app| &**app).collect();
    assert_eq!(refused, ["/bind", "/late", "/line"]);
    for (app, words) in
        [("/bind", "nonsense"), ("/line", "in the line: balance nonsense"), ("/late", "none")]
    {
        let reason = &reasons[app];
        assert!(reason.contains(words) && !reason.contains("haproxy.cfg"), "{reason}");
    }
    for app in ["/a", "/b", "/c"] {
        assert_eq!(get(edge.port(app)), app);
    }
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_fault_of_the_shared_part_changes_nothing() {
    let edge = Edge::new();
    let wrong_head = "  nonsense\n";
    edge.state.lock().unwrap().head = wrong_head.into();
    edge.set(vec![App::new("/a")]);
    let diagnostic = edge.deploy().await.unwrap_err();
    assert_eq!(diagnostic.cause, "HAProxy rejects the configuration");
    assert!(diagnostic.detail.contains("'nonsense'"), "{diagnostic:?}");
    assert_eq!(edge.files(), ["run"]);

    edge.state.lock().unwrap().head.clear();
    edge.deploy().await.unwrap();
    let good = fs::read(edge.config()).unwrap();
    edge.state.lock().unwrap().head = wrong_head.into();
    edge.deploy().await.unwrap_err();
    assert_eq!(edge.files(), ["haproxy.cfg", "run"]);
    assert_eq!((fs::read(edge.config()).unwrap(), get(edge.port("/a")).as_str()), (good, "/a"));
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn after_a_restart_of_the_machine_haproxy_starts_with_the_last_configuration() {
    let edge = Edge::new();
    edge.process.start_last().await.unwrap();
    assert!(edge.process.status().pid.is_none());
    edge.set(vec![App::new("/a")]);
    edge.deploy().await.unwrap();
    end(&edge.config());
    edge.process.start_last().await.unwrap();
    assert_eq!(get(edge.port("/a")), "/a");

    end(&edge.config());
    edge.state.lock().unwrap().head = "  nonsense\n".into();
    let diagnostic = edge.deploy().await.unwrap_err();
    assert!(diagnostic.detail.contains("'nonsense'"), "{diagnostic:?}");
    assert_eq!(get(edge.port("/a")), "/a");
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_port_in_use_is_opened_when_it_is_free() {
    let edge = Edge::new();
    edge.set(vec![App::new("/a"), App::new("/b")]);
    let other = TcpListener::bind(("127.0.0.1", edge.port("/b"))).unwrap();
    let deployed = edge.deploy().await.unwrap();
    let diagnostic = &deployed.omissions.diagnostics[0];
    assert_eq!(diagnostic.cause, "port not opened");
    let own_id = format!("(process {})", std::process::id());
    assert!(diagnostic.detail.starts_with("app /b: port 127.0.0.1:"), "{diagnostic:?}");
    assert!(diagnostic.detail.contains(&own_id), "{diagnostic:?}");
    assert_eq!(get(edge.port("/a")), "/a");
    assert!(edge.process.outdated().is_none());
    drop(other);
    assert!(edge.process.outdated().is_some());
    assert_eq!(edge.deploy().await.unwrap().omissions.diagnostics, []);
    assert_eq!(get(edge.port("/b")), "/b");
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_certificate_that_is_missing_costs_only_its_port() {
    let edge = Edge::new();
    let certificate = edge.place.path().join("site.pem");
    let bind = format!("ssl crt {}", certificate.display());
    edge.set(vec![App::new("/a"), App { bind, ..App::new("/tls") }]);
    let opened = |edge: &Edge| !get(edge.port("/tls")).contains("refused");

    // It never existed.
    let deployed = edge.deploy().await.unwrap();
    assert!(
        deployed.omissions.diagnostics[0].detail.contains("it has no certificate"),
        "{deployed:?}"
    );
    assert_eq!((get(edge.port("/a")).as_str(), opened(&edge)), ("/a", false));
    assert!(edge.process.outdated().is_none());

    fs::write(&certificate, edge::certificate(&["server", "server_key"])).unwrap();
    assert!(edge.process.outdated().is_some());
    assert_eq!(edge.deploy().await.unwrap().omissions.diagnostics, []);
    assert!(opened(&edge));

    // It disappears.
    fs::remove_file(&certificate).unwrap();
    let deployed = edge.deploy().await.unwrap();
    assert_eq!(deployed.omissions.diagnostics[0].cause, "certificate cannot be used");
    assert!(opened(&edge));

    // It is only half written.
    fs::write(&certificate, edge::certificate(&["server"])).unwrap();
    assert!(edge.process.outdated().is_some());
    let deployed = edge.deploy().await.unwrap();
    assert!(
        deployed.omissions.diagnostics[0]
            .detail
            .ends_with("a copy of its last good version is in use")
    );
    assert!(edge.refused().is_empty() && opened(&edge) && edge.process.outdated().is_none());
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_haproxy_that_was_killed_is_started_again() {
    let edge = Edge::serving("/a").await;
    for _ in 0..3 {
        // Its worker ends with the master.
        edge.signal(Signal::SIGKILL);
        wait("the end of HAProxy is noticed", || edge.process.outdated().is_some());
        edge.deploy().await.unwrap();
        assert_eq!(get(edge.port("/a")), "/a");
    }
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_master_that_hangs_is_reported_and_its_worker_goes_on() {
    let edge = Edge::serving("/a").await;
    edge.signal(Signal::SIGSTOP);
    let diagnostic = edge.deploy().await.unwrap_err();
    assert_eq!(diagnostic.cause, "HAProxy does not respond");
    assert!(diagnostic.detail.ends_with("no response within 5s; restart it"), "{diagnostic:?}");
    assert_eq!(get(edge.port("/a")), "/a");
    edge.signal(Signal::SIGCONT);
    wait("it can be deployed again", || edge.process.outdated().is_some());
    edge.deploy().await.unwrap();
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_master_whose_socket_is_gone_is_still_reloaded() {
    let edge = Edge::serving("/a").await;
    fs::remove_file(edge.process.run_directory().join("master.sock")).unwrap();
    edge.set(vec![App::new("/b")]);
    edge.deploy().await.unwrap();
    wait("the new configuration is loaded", || get(edge.port("/b")) == "/b");
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_runtime_socket_that_is_gone_is_opened_again() {
    let edge = Edge::serving("/a").await;
    let socket = edge.process.socket();
    for _ in 0..3 {
        assert!(edge.process.outdated().is_none());
        fs::remove_file(&socket).unwrap();
        assert!(edge.process.outdated().is_some());
        edge.deploy().await.unwrap();
        UnixStream::connect(&socket).unwrap();
    }
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_directory_of_sockets_that_was_removed_is_created_again() {
    let edge = Edge::serving("/a").await;
    fs::remove_dir_all(edge.process.run_directory()).unwrap();
    assert!(edge.process.outdated().is_some());
    edge.deploy().await.unwrap();
    wait("the sockets are there", || UnixStream::connect(edge.process.socket()).is_ok());
    assert_eq!(get(edge.port("/a")), "/a");
    // Also if HAProxy has ended.
    end(&edge.config());
    fs::remove_dir_all(edge.process.run_directory()).unwrap();
    edge.process.start_last().await.unwrap();
    assert_eq!(get(edge.port("/a")), "/a");
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_failed_reload_restores_the_last_files() {
    let edge = Edge::serving("/a").await;
    let good = fs::read(edge.config()).unwrap();
    // Validation does not open the socket.
    edge.state.lock().unwrap().head =
        format!("  stats socket {}/no/socket\n", edge.place.path().display());
    let diagnostic = edge.deploy().await.unwrap_err();
    assert_eq!(diagnostic.cause, "HAProxy not reloaded");
    assert_eq!(fs::read(edge.config()).unwrap(), good);
    assert_eq!(get(edge.port("/a")), "/a");
    edge.state.lock().unwrap().head.clear();
    edge.deploy().await.unwrap();
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_configuration_that_ends_haproxy_is_replaced_by_the_last_one() {
    let edge = Edge::serving("/a").await;
    // Validation does not try it, and the master ends with its worker.
    edge.state.lock().unwrap().head = "  chroot /no/such/directory\n".into();
    let diagnostic = edge.deploy().await.unwrap_err();

    // From version 3.1 on, the master outlives a worker that fails to start.
    let has_ended = Version::of_program("haproxy") < Some(Version::new(3, 1));
    let was_restarted = diagnostic.detail.ends_with("started with the last configuration");
    assert_eq!(was_restarted, has_ended, "{diagnostic:?}");
    assert_eq!(get(edge.port("/a")), "/a");
}

#[tokio::test]
async fn a_file_that_cannot_be_replaced_is_reported_and_left_alone() {
    let check = async |prepare: &dyn Fn(&Path), expected: &str| {
        let edge = Edge::new();
        edge.set(vec![App::new("/a")]);
        prepare(&edge.config());
        let before = edge.files();
        let diagnostic = edge.deploy().await.unwrap_err();
        assert_eq!(diagnostic.cause, "configuration file not written");
        assert!(diagnostic.detail.contains(expected), "{diagnostic:?}");
        assert_eq!(edge.files(), before);
    };
    check(&|config| fs::create_dir(config).unwrap(), "it is a directory").await;
    let link = |config: &Path| std::os::unix::fs::symlink("/etc/hostname", config).unwrap();
    check(&link, "it is a link to /etc/hostname").await;
    check(&|config| drop(UnixListener::bind(config).unwrap()), "not a regular file").await;
    let occupy = |config: &Path| fs::create_dir(config.with_extension("cfg.new")).unwrap();
    check(&occupy, "haproxy.cfg.new: Is a directory").await;
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_deploy_that_is_dropped_goes_on_to_its_end() {
    let edge = Edge::new();
    for number in 0..10 {
        let app = format!("/{number}");
        edge.set(vec![App::new(&app)]);
        let limit = Duration::from_millis(number);
        let _ = tokio::time::timeout(limit, edge.deploy()).await;
        let _ = edge.process.write(edge.build().into()).await;
    }
    // It waits for those before.
    edge.deploy().await.unwrap();
    assert_eq!(get(edge.port("/9")), "/9");

    let expected = renaming::apply(edge.build().text(), edge::installed_naming());
    assert_eq!(fs::read_to_string(edge.config()).unwrap(), expected);
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_file_of_somebody_else_is_kept_and_three_older_versions() {
    let edge = Edge::new();
    fs::write(edge.config(), "# mine\n").unwrap();
    let kept = edge.place.path().join("haproxy.cfg.before-rutter");
    edge.state.lock().unwrap().maps = vec![Map { name: "a.map".into(), ..Map::default() }];
    let map = edge.place.path().join("a.map");
    let rule = format!("http-request set-header a %[path,map({})]", map.display());
    for number in 0..6 {
        let app = App::new(&format!("/{number}"));
        edge.set(vec![App { rule: rule.clone(), ..app }]);
        // The second time nothing changes, so no version is added.
        for _ in 0..2 {
            assert_eq!(edge.deploy().await.unwrap().omissions.diagnostics, []);
        }
    }
    assert_eq!(fs::read_to_string(kept).unwrap(), "# mine\n");
    for (version, app) in [("", "/5"), (".1", "/4"), (".2", "/3"), (".3", "/2")] {
        let text = fs::read_to_string(format!("{}{version}", edge.config().display())).unwrap();
        assert!(text.contains(&format!("string {app}\n")), "{version}: {text}");
    }
    assert!(!edge.files().contains(&"haproxy.cfg.4".to_owned()));
    assert!(!edge.files().iter().any(|name| name.ends_with(".new")), "{:?}", edge.files());
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_file_that_publishes_something_else_is_replaced_only_where_it_was_chosen() {
    let edge = Edge::new();
    let site = "global\nfrontend mysite\n  bind 127.0.0.1:1\n";
    fs::write(edge.config(), site).unwrap();
    edge.set(vec![App::new("/a")]);
    let setup = edge::setup(edge.place.path(), true);
    let process = Process::open(Setup { replaces_others: false, ..setup }).unwrap();
    let diagnostic = edge.deploy_with(&process).await.unwrap_err();
    assert!(diagnostic.detail.contains("it has `frontend mysite`"), "{diagnostic:?}");
    assert_eq!(fs::read_to_string(edge.config()).unwrap(), site);
    assert!(process.status().pid.is_none());

    drop(process);
    edge.deploy().await.unwrap();
    assert_eq!(get(edge.port("/a")), "/a");
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_file_that_was_changed_or_removed_by_hand_is_written_again() {
    let edge = Edge::serving("/a").await;
    let good = fs::read_to_string(edge.config()).unwrap();
    let restored = async || {
        let reason = edge.process.outdated().unwrap();
        assert!(reason.contains("configuration file was changed or removed"), "{reason}");
        assert!(!edge.process.write(edge.build().into()).await.unwrap());
        edge.deploy().await.unwrap();
        assert_eq!(fs::read_to_string(edge.config()).unwrap(), good);
        assert_eq!(edge.process.outdated(), None);
    };
    fs::remove_file(edge.config()).unwrap();
    restored().await;
    let changed = good.replace("timeout server 1m", "timeout server 5m");
    fs::write(edge.config(), &changed).unwrap();
    restored().await;
    let kept = edge.place.path().join("haproxy.cfg.1");
    assert_eq!(fs::read_to_string(kept).unwrap(), changed);
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_replaced_sink_neither_starts_haproxy_nor_writes_its_file() {
    let edge = Edge::serving("/a").await;
    let written = fs::read(edge.config()).unwrap();
    end(&edge.config());

    let successor = edge::open(edge.place.path(), false).unwrap();
    edge.set(vec![App::new("/b")]);
    edge.deploy().await.unwrap_err();
    edge.process.start_last().await.unwrap();

    assert_eq!(successor.status().pid, None);
    assert_eq!(fs::read(edge.config()).unwrap(), written);
}
