//! The management token of `operator secure`.

use super::{Caller, ROOT};
use anyhow::{Context, Result, ensure};
use blackbox::commands::Cli;
use blackbox::server::Launch;

#[test]
fn the_token_of_another_cluster_is_set_aside_and_the_printed_command_works() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let file = launch.dir().join("token");
    std::fs::write(&file, ROOT)?;
    let address = server.http.to_string();
    let out = file.display().to_string();
    let cli = Cli::of(server.http);
    let ran = cli.run(&["operator", "secure", "-http-addr", &address, "-token-out", &out])?;
    ensure!(ran.code == 0 && ran.err.contains("token.1"), "{}", ran.err);
    ensure!(std::fs::read_to_string(file.with_extension("1"))? == ROOT);
    Caller::new(&server, ROOT).get("/v1/acl/token/self")?.expect_status(403)?;
    let printed = ran.out.split('`').nth(1).context("no command")?;
    ensure!(printed.contains(&address), "{printed}");
    cli.output(&printed.split(' ').skip(1).collect::<Vec<_>>()).map(drop)
}

#[test]
fn no_step_is_taken_if_the_token_cannot_be_saved() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let file = launch.dir().join("file");
    // Permissions would not stop root.
    std::fs::write(&file, "")?;
    let cli = Cli::of(server.http);
    let out = format!("-token-out={}/token", file.display());
    let ran = cli.run(&["operator", "secure", &out])?;
    ensure!(
        ran.code == 1 && ran.out.is_empty() && ran.err.contains("No step was taken"),
        "{ran:?}"
    );
    let left = cli.run(&["operator", "secure", "-dry-run", &out])?;
    ensure!(left.code == 0 && left.out.contains("authority: "), "{left:?}");
    ensure!(left.err.starts_with("Warning: Cannot write the management token"), "{left:?}");
    cli.output(&["operator", "secure", "-until=authority", &out]).map(drop)
}
