//! The waits of a rollout ask the templates of another agent.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::server::Launch;

#[test]
fn a_wait_covers_the_reload_of_a_template_that_reads_the_service() -> Result<()> {
    let server = Launch::durable().args(&["-node=s1"]).start()?;
    let cli = server.cli();
    for name in ["web", "db"] {
        cli.output(&["services", "register", "-name", name, "-port=80"])?;
    }

    // This reload never takes effect during the test.
    let launch = Launch::client_of(&server, "edge");
    let file = launch.dir().join("web.conf");
    let sink = format!(
        r#"sink "template" "nginx" {{
             contents = "{{{{ service('web') | length }}}}" syntax = "jinja" destination = {file:?}
             reload = "true" reload_delay = "1h"
           }}"#
    );
    let _edge = launch.hcl(&sink).start()?;
    eventually("the file", || Ok(std::fs::metadata(&file)?))?;

    for command in
        ["services find web -id=web -wait=300ms", "drain web@s1 -force -wait -timeout=300ms"]
    {
        eventually(command, || {
            let ran = cli.run(&Vec::from_iter(command.split(' ')))?;
            ensure!(ran.code == 2, "{ran:?}");
            contains(&ran.err, &["template/nginx on edge"])
        })?;
    }

    for command in ["services find db -id=db -wait=2m", "drain db@s1 -force -wait"] {
        let ran = cli.run(&Vec::from_iter(command.split(' ')))?;
        ensure!(ran.code == 0 && !ran.err.contains("unknown"), "{ran:?}");
    }
    Ok(())
}
