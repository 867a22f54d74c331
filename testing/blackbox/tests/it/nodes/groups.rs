//! The group that an invitation gives a load balancer.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::setup::Site;
use serde_json::json;

use super::{listed, refused, shows};

#[test]
#[ignore = "full tier: other programs"]
fn a_load_balancer_is_granted_and_serves_the_group_of_its_invitation() -> Result<()> {
    blackbox::tools::require(&["haproxy"]);
    let site = Site::new()?;
    let server = site.first_server()?;
    refused(server.rutter(&["invite", "-group=inner"]), "add -load-balancer")?;
    refused(server.rutter(&["invite", "-load-balancer", "-group=*"]), "group")?;

    let mut balancers = Vec::new();
    for (number, flag, group) in [(2, None, "external"), (3, Some("-group=inner"), "inner")] {
        let name = format!("lb{number}");
        let mut balancer = site.machine(&name, number)?;
        let invite = Vec::from_iter(["invite", "-load-balancer"].into_iter().chain(flag));

        balancer.join(&server.rutter(&invite)?, &[])?;

        ensure!(listed(&server, &name)?["Groups"] == json!([group]));
        shows(&server, &["invite", "list"], &[&format!("load-balancer,group={group}")])?;
        let file = fs::read_to_string(balancer.dir().join("config/load-balancer.hcl"))?;
        contains(&file, &[&format!("[\"{group}\"]")])?;
        balancers.push(balancer);
    }

    // The file belongs to its user, so a further group is only granted.
    let invitation = server.rutter(&["invite", "-load-balancer", "-group=inner"])?;
    let output = balancers[0].command(&["join", "-dir=node", &invitation]).output()?;
    contains(&String::from_utf8(output.stderr)?, &[r#"keeps its `groups = ["external"]`"#])?;
    contains(&listed(&server, "lb2")?["Groups"].to_string(), &["external", "inner"])
}
