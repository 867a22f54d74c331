//! The agent and its unit, judged by those tools of systemd that need no booted system.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::tools::{printed, require};
use blackbox::wait::SOON;

use super::send_restart_signal;

#[test]
#[ignore = "full tier: other programs"]
fn the_agent_takes_its_sockets_from_systemd_and_stores_them_once_it_is_ready() -> Result<()> {
    on_own_machine(&["systemd-socket-activate"], || {
        let launch = Launch::durable().args(&["-http-port=8500"]);
        let path = launch.dir().join("notify");
        let manager = UnixDatagram::bind(&path)?;
        manager.set_read_timeout(Some(SOON))?;

        let variable = format!("--setenv=NOTIFY_SOCKET={}", path.display());
        let words = [
            "systemd-socket-activate",
            "--listen=127.0.0.1:8500",
            "--setenv=FDSTORE=9",
            &variable,
            "--",
        ];
        let mut agent = launch.under(&words.map(str::to_owned)).spawn()?;
        agent.wait_for_output(&["Listening on"])?;

        // This request waits in the socket before the agent exists.
        let mut client = Http::new("127.0.0.1:8500".parse()?);
        let request = std::thread::spawn(move || client.get_json("/v1/catalog/nodes"));
        for expected in ["FDSTOREREMOVE=1", "BARRIER=1", "FDSTORE=1", "READY=1"] {
            let mut message = [0; 256];
            let length = manager.recv(&mut message)?;
            let message = String::from_utf8_lossy(&message[..length]);
            ensure!(message.starts_with(expected), "{message} instead of {expected}");
        }
        request.join().expect("the client does not panic")?;

        send_restart_signal(&agent)?;
        ensure!(agent.wait_end(SOON)?.code() == Some(75), "{}", agent.output());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn systemd_finds_the_unit_valid_and_hardened() -> Result<()> {
    require(&["systemd-analyze"]);
    let directory = tempfile::tempdir()?;
    let unit = directory.path().join("rutter.service");
    let text = std::fs::read_to_string(workspace().join("packaging/debian/service"))?;
    std::fs::write(&unit, text.replace("/usr/bin/rutter", &rutter().display().to_string()))?;

    // A setting that systemd cannot parse is only a warning.
    let verified =
        Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&unit).output()?;
    let warnings = String::from_utf8_lossy(&verified.stderr);
    ensure!(verified.status.success() && !warnings.contains("rutter.service"), "{warnings}");

    let mut security = Command::new("systemd-analyze");
    security.args(["security", "--offline=true", "--threshold=42"]).arg(&unit);
    printed(security).map(drop)
}
