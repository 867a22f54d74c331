//! A full disk: writes are rejected and reads continue. If the log itself fails, the process ends with a message.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use blackbox::server::{Launch, Server};
use blackbox::tmpfs::Tmpfs;
use blackbox::tools;
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};

const MIB: u64 = 1 << 20;

fn small() -> Result<Tmpfs> {
    disk_of(48 * MIB)
}

/// A private disk of this size. The test is skipped if there can be none.
pub(crate) fn disk_of(bytes: u64) -> Result<Tmpfs> {
    tools::require(&["unshare", "nsenter", "dig"]);
    match Tmpfs::mount(bytes) {
        Ok(small) => Ok(small),
        Err(error) => tools::skip(format!("no small disk: {error:#}")),
    }
}

/// A durable server on the small disk with this disk reserve.
fn launch(small: &Tmpfs, reserve: u64) -> Launch {
    let config: Value = json!({ "disk_reserve_bytes": reserve });
    Launch::durable_at(&small.inside().join("data")).config(&config).under(&small.enter())
}

/// Writes until a write is rejected. Returns the number of acknowledged writes, and the rejection's status and text.
fn write_until_refused(server: &Server, prefix: &str, size: usize) -> Result<(usize, u16, String)> {
    let mut http = server.client();
    for n in 0..10_000 {
        let answer = http.put(&format!("/v1/kv/{prefix}/{n}"), vec![b'x'; size])?;
        if answer.status != 200 {
            return Ok((n, answer.status, answer.text()));
        }
    }
    Err(anyhow!("no write was rejected"))
}

fn present(server: &Server, prefix: &str, count: usize, size: usize) -> Result<()> {
    let mut http = server.client();
    for n in 0..count {
        let answer = http.get(&format!("/v1/kv/{prefix}/{n}?raw"))?;
        ensure!(
            answer.status == 200 && answer.body.len() == size,
            "{prefix}/{n}: {} {}",
            answer.status,
            answer.body.len()
        );
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn below_the_reserve_writes_are_rejected_and_reads_continue() -> Result<()> {
    let small = small()?;
    let server = launch(&small, 8 * MIB).start()?;
    let mut http = server.client();
    http.register_service(json!({ "Name": "web", "Port": 1 }))?;
    small.fill(10 * MIB)?;
    let (written, status, text) = write_until_refused(&server, "filling", 100_000)?;
    ensure!(status == 500, "{status} {text}");
    ensure!(text.contains("disk"), "the message does not name the disk: {text}");
    ensure!(small.free()? >= 4 * MIB, "the reserve was used up: {} left", small.free()?);
    ensure!(
        http.get(&format!("/v1/kv/filling/{written}"))?.status == 404,
        "a rejected write changed something"
    );
    for (path, body) in [
        ("/v1/catalog/register", json!({ "Node": "x", "Address": "10.0.0.1" })),
        ("/v1/session/create", json!({})),
    ] {
        let answer = http.put(path, body.to_string())?;
        ensure!(answer.status == 500, "{path}: {} {}", answer.status, answer.text());
    }
    present(&server, "filling", written, 100_000)?;
    ensure!(server.dig("web.service.consul A")?.answer.len() == 1, "DNS still works");

    small.fill(0)?; // other programs use the rest
    // More than the last block of the store may have left.
    let large = (0..10).map(|n| (format!("large{n}"), json!("x".repeat(500))));
    let large = large.collect::<serde_json::Map<_, _>>();
    let late = json!({ "Name": "late", "Port": 1, "Meta": large }).to_string();
    let agent = (0..100).try_for_each(|_| {
        http.put("/v1/agent/service/register", &late)?.expect_status(200).map(drop)
    });
    let refused = agent.expect_err("an agent's store cannot grow on a full disk").to_string();
    ensure!(refused.contains("500"), "the agent: {refused}");
    ensure!(http.put("/v1/kv/none", "x")?.status == 500, "not even a small one");
    ensure!(server.dig("web.service.consul A")?.answer.len() == 1, "DNS still works");
    small.empty()?;
    until("writes to be accepted again", SOON, || {
        server.client().put_ok("/v1/kv/again", "x").map(drop)
    })?;
    server.kill()?;
    let server = launch(&small, 8 * MIB).start()?;
    present(&server, "filling", written, 100_000)?;
    ensure!(server.client().get("/v1/kv/again")?.status == 200, "the last write");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_log_on_a_full_disk_ends_the_process_and_loses_nothing() -> Result<()> {
    let small = small()?;
    let mut server = launch(&small, 0).start()?;
    small.fill(MIB)?;
    let mut http = server.client().timeout(Duration::from_secs(10));
    let mut written = 0;
    while http
        .put(&format!("/v1/kv/end/{written}"), vec![b'x'; 50_000])
        .is_ok_and(|a| a.status == 200)
    {
        written += 1;
        ensure!(written < 5000, "the disk does not fill");
    }
    let status = server.process.wait_end(SOON)?;
    let output = server.process.output();
    ensure!(!status.success() && status.code().is_some(), "it ended: {status}\n{output}");
    ensure!(output.to_lowercase().contains("space"), "the cause is not logged:\n{output}");
    ensure!(!output.contains("panicked"), "{output}");
    small.empty()?;
    let server = launch(&small, 0).start()?;
    present(&server, "end", written, 50_000)?;
    server.client().put_ok("/v1/kv/after", "x").map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_small_disk_is_private_and_can_be_filled() -> Result<()> {
    let small = small()?;
    ensure!(!small.inside().join("ballast").exists(), "it is visible outside");
    small.fill(3 * MIB)?;
    ensure!(small.free()? <= 3 * MIB && small.free()? > 2 * MIB, "{} free", small.free()?);
    ensure!(!small.inside().join("ballast").exists(), "it is visible outside");
    let words = small.enter();
    let mut seen = std::process::Command::new(&words[0]);
    seen.args(&words[1..]).arg("ls").arg(small.inside());
    ensure!(tools::printed(seen)? == "ballast\n", "it is not visible inside");
    small.empty()?;
    ensure!(small.free()? > 40 * MIB, "{} free", small.free()?);
    Ok(())
}
