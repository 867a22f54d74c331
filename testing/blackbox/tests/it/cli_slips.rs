//! Command lines that are valid but probably slips: each still does its work, and says what that was.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};

fn warns(cli: &Cli, line: &str, warning: &str) -> Result<()> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;

    ensure!(ran.code == 0 && ran.err.contains(warning), "{line}: {ran:?}");
    Ok(())
}

#[test]
fn no_slip_is_silent() -> Result<()> {
    let (server, cli) = dev_agent()?;

    cli.output(&["services", "register", "-name=db", "-address=10.0.0.7", "-port=1"])?;
    warns(&cli, "services register -name=db -address=10.0.0.8 -port=1", "db at 10.0.0.7:1")?;

    warns(&cli, "kv put app/db/mode --help", "taken as a value")?;
    cli.prints(&["kv", "get", "app/db/mode"], "--help\n")?;
    cli.prints(&["kv", "get", "-recurse", "-keys", "app/"], "app/db/mode\n")?;
    warns(&cli, "kv delete -recurse", "deletes all keys")?;

    cli.prints(&["lock", "job", "-timeout=1m", "echo", "ran"], "ran\n")?;
    let unknown = "Unknown flag --timout=1m; nothing was run\n";
    cli.fails(&["lock", "job", "-timout=1m", "echo", "ran"], 1, unknown)?;

    warns(&cli, "maint -enable -service=", "the whole node")?;
    let why = cli.run(&["why", "-wait", "-for=withheld", "db"])?;
    ensure!(why.out.contains("HTTP  listed as critical"), "{why:?}");
    ensure!(why.out.contains("HTTP  lists 1 of 1, 1 as critical"), "{why:?}");

    server.stop()
}
