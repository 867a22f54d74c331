//! What a refusal advises on a joined machine.

use anyhow::{Context, Result, ensure};
use blackbox::expect::contains;
use blackbox::setup::Site;

#[test]
#[ignore = "full tier: namespaces"]
fn no_refusal_advises_a_grant_of_power_over_others() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    server.rutter(&["route", "set", "bank.example", "bank"])?;
    agent.join(&server.rutter(&["invite", "-service=web"])?, &[])?;

    for (command, remedy) in [
        ("invite -service=api", "do this on a server"),
        ("nodes grant a1 -service=api", "do this on a server"),
        ("keyring -list", "do this on a server"),
        ("route allow shop.example web", "do this on a server"),
        ("route set bank.example/web web", "ask the owner of that service"),
        ("route remove bank.example", "ask the owner of that service"),
    ] {
        let refusal = agent.rutter(&Vec::from_iter(command.split(' '))).err().context(command)?;
        let said = format!("{refusal:#}");

        contains(&said, &[remedy])?;
        ensure!(!said.contains("`rutter nodes grant"), "{said}");
    }
    Ok(())
}
