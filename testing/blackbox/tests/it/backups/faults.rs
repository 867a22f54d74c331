//! Archives that cannot be restored are refused with the reason, and nothing is written.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::server::{Launch, Server};
use blackbox::tools::{printed, require};
use flate2::read::GzDecoder;

use super::{has, put, save};

const SUM: &str = "sha256sum meta.json state.bin > SHA256SUMS";

/// Unpacks and verifies an archive with the usual tools, runs a command on its files, and packs them again.
fn edited(archive: &[u8], directory: &Path, edit: &str) -> Result<Vec<u8>> {
    fs::write(directory.join("in"), archive)?;
    let mut shell = Command::new("sh");
    let files = "meta.json state.bin SHA256SUMS";
    let script = format!(
        "tar -xzf in; sha256sum -c SHA256SUMS; files='{files}'; {edit}; tar -czf out $files"
    );
    shell.current_dir(directory).args(["-ec", &script]);
    printed(shell)?;
    Ok(fs::read(directory.join("out"))?)
}

/// The content; `None` if gzip finds a fault.
fn unpacked(archive: &[u8]) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    GzDecoder::new(archive).read_to_end(&mut content).ok().map(|_| content)
}

fn refuses(server: &Server, archive: &[u8], reason: &str) -> Result<()> {
    let index = || server.client().get_json("/v1/rutter/digest");
    let before = index()?;
    let response = server.client().put("/v1/snapshot", archive)?;
    ensure!(
        response.status == 500 && response.text().contains(reason),
        "{reason}: {}",
        response.text()
    );
    ensure!(index()? == before, "{reason}: something was written");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn damaged_newer_and_consuls_archives_are_refused_with_the_reason() -> Result<()> {
    require(&["tar", "sha256sum"]);
    let launch = Launch::durable();
    let server = launch.start()?;
    put(&server, "colour", "red")?;
    let archive = save(&server)?;
    put(&server, "colour", "blue")?;
    for length in [10, 100, archive.len() / 2, archive.len() - 9, archive.len() - 1] {
        refuses(&server, &archive[..length], "cut short")?;
    }
    let content = unpacked(&archive).context("the archive is not in gzip's format")?;
    for at in (12..archive.len()).step_by(37).chain([archive.len() - 5]) {
        let mut flipped = archive.clone();
        flipped[at] ^= 0xff;
        // About one such change in a thousand leaves the content as it is, such as another distance within zeros.
        if unpacked(&flipped).as_ref() != Some(&content) {
            refuses(&server, &flipped, "snapshot")?;
        }
    }
    refuses(&server, &vec![b'x'; 6 << 20], "gzip: invalid header")?;
    let of_consul = r#"echo '{"Version":1,"ID":"2-13-1602222343947","Index":13,"Term":2,"Size":5}' > meta.json"#;
    let overwrite =
        |at| format!("printf z | dd of=state.bin bs=1 seek={at} conv=notrunc 2>&1; {SUM}");
    for (edit, reason) in [
        ("echo >> meta.json".to_owned(), r#"hash check failed for "meta.json""#),
        ("sed -i /state.bin/d SHA256SUMS".to_owned(), r#"hash check failed for "state.bin""#),
        ("files='meta.json SHA256SUMS'".to_owned(), "no file state.bin"),
        ("files=\"$files in\"".to_owned(), r#"unexpected file "in""#),
        (overwrite(30), "its state.bin is damaged"),
        (overwrite(8), "is in format 122 and this version reads up to"),
        (format!("{of_consul}; echo other > state.bin; {SUM}"), "written by Consul"),
    ] {
        refuses(&server, &edited(&archive, launch.dir(), &edit)?, reason)?;
    }
    // A client that disconnects within the archive does not keep the next one out.
    let mut cut = TcpStream::connect(server.http)?;
    write!(
        cut,
        "PUT /v1/snapshot HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n",
        archive.len()
    )?;
    cut.write_all(&archive[..100])?;
    drop(cut);
    has(&server, "colour", Some("blue"))?;
    let packed_again = edited(&archive, launch.dir(), "files='SHA256SUMS ./state.bin meta.json'")?;
    eventually("a restore", || server.client().put_ok("/v1/snapshot", &packed_again))?;
    has(&server, "colour", Some("red"))
}

#[test]
fn the_archive_of_another_cluster_replaces_data_only_by_force() -> Result<()> {
    let other = Launch::dev().start()?;
    let launch = Launch::in_trio(1);
    put(&other, "colour", "red")?;
    let path = launch.dir().join("other.snap").display().to_string();
    other.cli().output(&["snapshot", "save", "-append-filename=node,dc", &path])?;
    let path = path.replace("other.snap", "other-dc1-n1.snap");
    let agent = launch.start()?;
    put(&agent, "colour", "blue")?;
    let cli = agent.cli();
    let refused = cli.run(&["snapshot", "restore", &path])?;
    ensure!(
        refused.code == 1 && refused.err.contains("this cluster has keys of its own"),
        "{refused:?}"
    );
    has(&agent, "colour", Some("blue"))?;
    cli.prints(&["snapshot", "restore", "-force", &path], "Restored snapshot\n")?;
    has(&agent, "colour", Some("red"))?;
    // From now on, this cluster continues the other one.
    cli.prints(&["snapshot", "restore", &path], "Restored snapshot\n")
}

#[test]
fn saving_and_restoring_need_the_right_to_write_acls() -> Result<()> {
    let acl =
        r#"acl { enabled = true default_policy = "allow" tokens { initial_management = "root" } }"#;
    let server = Launch::dev().hcl(acl).start()?;
    let mut http = server.client();
    let archive = http.get("/v1/snapshot?token=root")?.expect_status(200)?.body;
    http.get("/v1/snapshot")?.expect_status(403)?;
    http.put("/v1/snapshot", &archive)?.expect_status(403)?;
    http.put_ok("/v1/snapshot?token=root", &archive)?;
    // The restored token has its permissions.
    http.get("/v1/snapshot")?.expect_status(403)?;
    http.get("/v1/snapshot?token=root")?.expect_status(200).map(drop)
}

#[test]
fn a_failed_save_keeps_the_last_file() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("backup.snap");
    fs::write(&path, "the last one")?;
    let agent = blackbox::commands::Recorder::start("200 OK", "not an archive")?;
    let ran = Cli::of(agent.addr).run(&["snapshot", "save", &path.display().to_string()])?;
    ensure!(ran.code == 1 && ran.err.starts_with("Error: cannot verify snapshot file"), "{ran:?}");
    ensure!(
        fs::read_to_string(&path)? == "the last one"
            && fs::read_dir(directory.path())?.count() == 1
    );
    Ok(())
}
