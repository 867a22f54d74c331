//! Bad input and faults: the last good file stays, and the cause is reported.

use blackbox::addresses::ClosedPort;
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::{require, run};
use fakes::Fault;
use fakes::http::{Reply, Server};

use super::*;

/// A site whose file has the task at port 31000, while Marathon lists another one.
fn behind(lb: &[&str]) -> Result<(Site, String)> {
    let site = Site::new(&[web(31000)])?;
    ends(&site.marathon_lb(lb), 0)?;
    site.list(&[web(31001)]);
    let good = site.config()?;
    Ok((site, good))
}

#[test]
fn without_a_readable_marathon_the_last_file_stays() -> Result<()> {
    let (site, good) = behind(&["--skip-validation"])?;
    let fails = |url: &str, cause: &str| {
        for (name, words) in [
            ("marathon_lb.py", &["-m", url, "--group", "external"][..]),
            ("servicerouter.py", &["-m", url]),
            ("haproxy-marathon-bridge", &["refresh_system_haproxy", url]),
        ] {
            contains(&ends(&site.program(name, words)?, 1)?, &["Marathon cannot be read", cause])?;
            ensure!(site.config()? == good && site.reloads() == 1, "{name} {cause}");
        }
        Ok(())
    };
    let closed = ClosedPort::reserve()?;
    let away = closed.addr.to_string();
    fails(&away, "refused")?;
    for (fault, cause) in [(Fault::Status(503), "503"), (Fault::Cut { after: 5 }, "/v2/")] {
        site.marathon.http.fault("/v2/", fault);
        fails(&site.marathon.url(), cause)?;
    }
    for body in ["<html>\n\tWelcome", r#"{"message": "no leader"}"#, r#"{"apps": [7]}"#] {
        let answer = Box::new(move |_: &_| Reply::of(200, "text/plain", body));
        let server = Server::start(([127, 0, 0, 1], 0).into(), 1, answer)?;
        fails(&server.addr.to_string(), "the response cannot be read")?;
    }
    Ok(())
}

#[test]
fn after_a_reload_that_fails_or_hangs_the_last_file_is_restored() -> Result<()> {
    let (site, good) = behind(&["--skip-validation"])?;
    for (command, cause) in [
        ("sh -c 'exit 3'", "exit status: 3"),
        ("/no/such/program", "cannot be started"),
        // The pipes of the test stay open unless both processes are killed.
        ("sh -c 'sleep 600 & sleep 600'", "did not end within 1s"),
    ] {
        let timeout = if command.contains("sleep") { "--timeout=1" } else { "--timeout=60" };
        let lb = site.marathon_lb(&["--skip-validation", timeout, "--command", command]);
        contains(&ends(&lb, 1)?, &[cause, "the last configuration was restored"])?;
        ensure!(site.config()? == good);
    }
    // A service that is stopped is started with the new file.
    site.on_reload("exit 1")?;
    contains(&ends(&site.marathon_lb(&["--skip-validation"]), 1)?, &["has the new configuration"])?;
    contains(&site.config()?, &[":31001"])
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_is_repeated_until_haproxy_has_a_new_process() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let (site, good) = behind(&["--dont-bind"])?;
        run(&["haproxy", "-D", "-f", &site.file().to_string_lossy()])?;
        let lb =
            site.marathon_lb(&["--dont-bind", "--max-reload-retries=2", "--reload-interval=1"]);
        contains(&ends(&lb, 1)?, &["no new process after 2 runs"])?;
        ensure!(site.config()? == good && site.reloads() == 3);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn what_haproxy_rejects_costs_only_its_app() -> Result<()> {
    require(&["haproxy"]);
    let (site, good) = behind(&["--dont-bind"])?;
    let task = ["10.0.0.1:31000".parse()?];
    let rejected = app("/bad", 10001, json!({ "HAPROXY_0_BIND_OPTIONS": "nonsense" }), &task);
    let unreadable = app("/typo", 10002, json!({ "HAPROXY_0_PORT": "x" }), &task);
    site.list(&[rejected, unreadable, web(31001)]);
    let whole = site.marathon_lb(&["--dont-bind", "--skip-config-cleanup"]);
    contains(&ends(&whole, 1)?, &["nonsense", "the last one stays"])?;
    contains(&std::fs::read_to_string(whole.dir().join("haproxy_tmp_conf_fail"))?, &["nonsense"])?;
    let lb = site.marathon_lb(&["--dont-bind"]);
    for (name, text, cause) in [
        ("HAPROXY_HEAD", "global\\n  nonsense", "HAProxy rejects it"),
        ("HAPROXY_BACKEND_HEAD", "backend {backend}\\n  balance {typo}", "{typo} is unknown"),
    ] {
        contains(&ends(&lb.clone().env(name, text), 1)?, &[cause])?;
    }
    ensure!(site.config()? == good);
    for _ in 0..2 {
        contains(
            &ends(&lb, 0)?,
            &["app /bad: HAProxy refuses it", "app /typo: label HAPROXY_0_PORT"],
        )?;
    }
    let text = site.config()?;
    ensure!(
        text.contains(":31001") && !text.contains("bad_10001") && site.reloads() == 2,
        "{text}"
    );
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_cause_outside_of_an_app_keeps_the_last_file_and_fails() -> Result<()> {
    require(&["haproxy"]);
    let site = Site::new(&[])?;
    let lb = site.marathon_lb(&["--dont-bind"]);
    let list = lb.dir().join("list");
    std::fs::write(&list, "10.0.0.1\n")?;

    let rule = format!("  acl listed src -f {}\n", list.display());
    let labels = json!({ "HAPROXY_0_MODE": "http", "HAPROXY_0_BACKEND_HTTP_OPTIONS": rule });
    let listed = app("/listed", 10001, labels, &["10.0.0.1:31000".parse()?]);
    site.list(&[listed.clone(), web(31001)]);
    ends(&lb, 0)?;
    let good = site.config()?;

    site.list(&[listed, web(31002)]);
    let typo = lb.clone().env("HAPROXY_BACKEND_HEAD", "backend {backend}\\n  timeuot server 7s");
    contains(&ends(&typo, 1)?, &["the variable HAPROXY_BACKEND_HEAD, line 2", "timeuot"])?;

    std::fs::remove_file(&list)?;
    contains(&ends(&lb, 1)?, &["app /listed: HAProxy refuses it", "the last one stays"])?;

    ensure!(site.config()? == good);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_file_that_is_a_link_or_a_mount_point_is_written_through() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        // On this machine /run is another file system.
        let site = Site::new(&[web(31000)])?;
        std::fs::write("/run/linked.cfg", "")?;
        std::os::unix::fs::symlink("/run/linked.cfg", site.file())?;
        let lb = site.marathon_lb(&["--dont-bind"]);
        ends(&lb, 0)?;
        contains(&std::fs::read_to_string("/run/linked.cfg")?, &[":31000"])?;
        std::fs::remove_file(site.file())?;
        std::fs::write(site.file(), "")?;
        let file = site.file().display().to_string();
        run(&["mount", "--bind", "/run/linked.cfg", &file])?;
        site.list(&[web(3)]);
        ends(&lb, 0)?;
        let good = std::fs::read_to_string("/run/linked.cfg")?;
        ensure!(good.ends_with(" 127.0.0.1:3\n"), "{good}");
        run(&["mount", "-o", "remount,ro,bind", &file])?;
        site.list(&[web(4)]);
        contains(&ends(&lb, 1)?, &["is not written", "Read-only"])?;
        ensure!(site.config()? == good && site.reloads() == 2);
        ensure!(std::fs::read_dir(site.path("etc/haproxy"))?.count() == 1);
        Ok(())
    })
}

#[test]
fn the_arguments_of_a_reload_command_are_not_logged() -> Result<()> {
    for name in ["marathon_lb.py", "servicerouter.py"] {
        for (command, status, shown) in [
            ("true -u admin:hunter2", 0, "true ***"),
            ("false -u admin:hunter2", 1, "`false ***` failed"),
            ("TOKEN=hunter2 true", 1, "`***` cannot be started"),
            ("true 'hunter2", 2, "not closed"),
        ] {
            let site = Site::new(&[web(31000)])?;
            let flags =
                ["-m", &site.marathon.url(), "--group=*", "--skip-validation", "-c", command];

            let output = ends(&site.program(name, &flags)?, status)?;
            ensure!(output.contains(shown) && !output.contains("hunter2"), "{name}: {output}");
        }
    }
    Ok(())
}
