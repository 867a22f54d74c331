//! `-` in the place of a file.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};
use blackbox::stand_in::{ANY_PORT, Background, response};

use super::{has, put, save};

#[test]
fn a_snapshot_is_saved_to_stdout_and_restored_from_stdin() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("a.snap");
    put(&server, "a", "old")?;
    let saved = cli.command(&["snapshot", "save", "-"]).current_dir(&directory).output()?;
    ensure!(saved.status.success() && saved.stderr.starts_with(b"Saved and verified"), "{saved:?}");
    ensure!(std::fs::read_dir(&directory)?.count() == 0);
    std::fs::write(&file, saved.stdout)?;
    put(&server, "a", "new")?;
    let reading = |command| {
        let mut command = cli.command(&["snapshot", command, "-"]);
        command.env("TZ", "ABC-5").stdin(std::fs::File::open(&file)?);
        blackbox::tools::printed(command)
    };
    ensure!(reading("inspect")?.contains(" ABC\n"));
    ensure!(reading("restore")? == "Restored snapshot\n");
    has(&server, "a", Some("old"))?;
    let refusal = "Nothing was saved: -append-filename needs a file instead of -\n";
    cli.fails(&["snapshot", "save", "-append-filename=dc", "-"], 1, refusal)
}

#[test]
fn a_damaged_snapshot_on_stdout_is_a_failure() -> Result<()> {
    let mut archive = save(&dev_agent()?.0)?;
    archive.truncate(archive.len() - 20);
    let agent = Background::answering(ANY_PORT, move |_| response("200 OK", &archive))?;
    let cli = Cli::of(agent.addr);
    let saved = cli.command(&["snapshot", "save", "-"]).output()?;
    let text = String::from_utf8(saved.stderr)?;
    ensure!(saved.status.code() == Some(1) && text.starts_with("Error: cannot verify"), "{text}");
    ensure!(text.ends_with("discard it.\n"), "{text}");
    Ok(())
}
