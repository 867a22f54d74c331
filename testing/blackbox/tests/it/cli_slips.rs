//! Command lines that are valid but probably slips: none destroys anything, except under the name `consul`.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};

fn warns(cli: &Cli, line: &str, warning: &str) -> Result<()> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;

    ensure!(ran.code == 0 && ran.err.contains(warning), "{line}: {ran:?}");
    Ok(())
}

fn refuses(cli: &Cli, line: &str, advice: &str) -> Result<()> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;

    ensure!(ran.code == 1 && ran.out.is_empty() && ran.err.contains(advice), "{line}: {ran:?}");
    Ok(())
}

#[test]
fn a_slip_changes_nothing_and_names_the_way_to_do_it_on_purpose() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["kv", "put", "mode", "live"])?;

    refuses(&cli, "kv put mode --help", "-- before the arguments")?;
    refuses(&cli, "kv put mode", "@/dev/null")?;
    refuses(&cli, "kv put mode ", "@/dev/null")?;
    refuses(&cli, "kv delete -recurse ", "-all")?;
    refuses(&cli, "maint -enable -service=", "whole node")?;
    refuses(&cli, "maint -enable -reason -service=web", "-reason=")?;
    cli.prints(&["kv", "get", "mode"], "live\n")?;
    cli.prints(&["maint"], "")?;

    cli.output(&["kv", "put", "--", "mode", "--help"])?;
    cli.prints(&["kv", "get", "mode"], "--help\n")?;
    cli.output(&["kv", "put", "mode", "@/dev/null"])?;
    cli.prints(&["kv", "get", "-recurse"], "mode:\n")?;
    refuses(&cli, "kv delete -all mode", "cannot be used with")?;
    cli.output(&["kv", "delete", "-all"])?;
    cli.prints(&["kv", "get", "-recurse"], "")?;

    server.stop()
}

#[test]
fn a_folder_without_its_slash_does_not_take_its_neighbours_along() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for key in ["app/a", "app2/a", "db", "db/a", "tmp-1/a", "tmp-2", "web/a", "web.conf"] {
        cli.output(&["kv", "put", key, "1"])?;
    }

    refuses(&cli, "kv delete -recurse app", "also selects app2/")?;
    refuses(&cli, "kv delete -recurse web", "also selects web.conf")?;
    cli.output(&["kv", "delete", "-recurse", "db"])?;
    cli.output(&["kv", "delete", "-recurse", "tmp-"])?;
    cli.output(&["kv", "delete", "-recurse", "-force", "web"])?;
    cli.prints(&["kv", "get", "-recurse"], "app/a:1\napp2/a:1\n")?;

    let directory = tempfile::tempdir()?;
    let cli = cli.named_consul(directory.path())?;
    cli.output(&["kv", "delete", "-recurse", "app"])?;
    cli.prints(&["kv", "get", "-recurse"], "")?;

    server.stop()
}

#[test]
fn under_the_name_consul_a_slip_runs_with_a_warning() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    let cli = cli.named_consul(directory.path())?;

    cli.output(&["services", "register", "-name=db", "-address=10.0.0.7", "-port=1"])?;
    warns(&cli, "services register -name=db -address=10.0.0.8 -port=1", "db at 10.0.0.7:1")?;

    warns(&cli, "kv put app/db/mode --help", "taken as a value")?;
    cli.prints(&["kv", "get", "app/db/mode"], "--help\n")?;
    cli.prints(&["kv", "get", "-recurse", "-keys", "app/"], "app/db/mode\n")?;
    cli.output(&["kv", "put", "app/db/mode"])?;
    warns(&cli, "kv delete -recurse", "selects all keys")?;
    cli.prints(&["kv", "get", "-recurse"], "")?;

    cli.prints(&["lock", "job", "-timeout=1m", "echo", "ran"], "ran\n")?;
    let ran = cli.run(&["lock", "job", "-timout=1m", "echo", "ran"])?;
    ensure!(ran.code == 1 && ran.out.is_empty() && ran.err.contains("'--timout'"), "{ran:?}");

    warns(&cli, "maint -enable -service=", "the whole node")?;
    let why = cli.run(&["why", "-wait", "-for=withheld", "db"])?;
    ensure!(why.out.contains("HTTP  listed as critical"), "{why:?}");
    ensure!(why.out.contains("HTTP  lists 1 of 1, 1 as critical"), "{why:?}");

    server.stop()
}
