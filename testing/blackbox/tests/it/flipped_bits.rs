//! Flipped bits in the files of a stopped server are reported at its start, or harmless.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::disk::files;
use blackbox::files::copy_directory;
use blackbox::rng::Rng;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};

const KEYS: usize = 40;

fn complete(server: &Server) -> Result<()> {
    let mut http = server.client();
    for n in 0..KEYS {
        let answer = http.get(&format!("/v1/kv/key{n}?raw"))?;
        ensure!(
            answer.text() == format!("value {n}"),
            "key{n}: {} {}",
            answer.status,
            answer.text()
        );
    }
    Ok(())
}

/// Starts on damaged files. The server must refuse with a reason, or have all acknowledged data.
fn survives(data: &Path) -> Result<bool> {
    let mut process = Launch::durable_at(data).spawn()?;
    let ready = until("ports or an end", 4 * SOON, || {
        let output = process.output();
        ensure!(process.ended()?.is_some() || output.contains("ports:"), "neither");
        Ok(())
    });
    ready.with_context(|| process.output())?;
    if process.ended()?.is_none() {
        drop(process);
        let server = Launch::durable_at(data).start()?;
        complete(&server)?;
        return Ok(true);
    }
    let status = process.wait_end(SOON)?;
    let output = process.output();
    ensure!(!status.success() && status.code().is_some(), "{status}: {output}");
    ensure!(!output.contains("panicked") && output.len() > 20, "no clear message: {output}");
    Ok(false)
}

#[test]
fn a_flipped_bit_is_reported_or_harmless() -> Result<()> {
    let launch = Launch::durable();
    let data = launch.dir().join("data");
    let server = launch.start()?;
    for n in 0..KEYS {
        server.client().put_ok(&format!("/v1/kv/key{n}"), format!("value {n}"))?;
    }
    server.stop()?;
    launch.start()?.stop()?; // writes the mark of the last sync at the latest
    let all: Vec<_> = files(&data)?.into_iter().filter(|(_, _, length)| *length > 0).collect();
    let mut rng = Rng::new(3);
    let mut refused = 0;
    let mut harmless = 0;
    for round in 0..3 {
        for (path, _, length) in &all {
            let damaged = tempfile::TempDir::with_prefix("rutter-flip-")?;
            copy_directory(&data, damaged.path())?;
            let target = damaged.path().join(path.strip_prefix(&data)?);
            let mut bytes = std::fs::read(&target)?;
            let at = rng.below(*length) as usize;
            let bit = rng.below(8);
            bytes[at] ^= 1 << bit;
            std::fs::write(&target, bytes)?;
            let outcome = survives(damaged.path());
            let survived = outcome.with_context(|| {
                format!("round {round}: bit {bit} of byte {at} of {length} in {}", path.display())
            })?;
            *(if survived { &mut harmless } else { &mut refused }) += 1;
        }
    }
    println!("{refused} flips reported, {harmless} harmless");
    ensure!(refused > 0, "not one flip was noticed");
    Ok(())
}
