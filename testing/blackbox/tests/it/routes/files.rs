//! `rutter route apply` and `export`.

use super::api::play;
use super::effect::register;
use super::sites::ANN;
use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};
use blackbox::server::Server;
use tempfile::TempDir;

const SHOP: &str = r#"
route "shop.example" {
  service = "web"
  tag     = "blue"
  https   = true
  sticky  = true
  aliases = ["www.shop.example"]
  page    = "sorry.html"
}
route "shop.example/api"  { service = "api" strip_prefix = true }
route "shop.example/ping" { service = "api" https = false }
route "admin.shop.example" {
  service    = "api"
  allow_from = ["10.0.0.0/8"]
  htpasswd   = "users"
}
route ":5432" { service = "api" }
"#;

/// A cluster, and a directory with the files that [`SHOP`] names.
struct Repository {
    cli: Cli,
    directory: TempDir,
    _server: Server,
}

impl Repository {
    fn new() -> Result<Repository> {
        let (_server, cli) = dev_agent()?;
        register(
            &cli,
            "-name=web -id=web1 -tag=blue\n -name=web -id=web2 -tag=green\n -name=api\n -name=blog",
        )?;

        let directory = tempfile::tempdir()?;
        std::fs::write(directory.path().join("users"), ANN)?;
        std::fs::write(directory.path().join("sorry.html"), "<h1>Sorry</h1>")?;
        Ok(Repository { cli, directory, _server })
    }

    /// `expected` is the rest of a line for [`play`]: flags, the exit code, and a part of the output.
    fn apply(&self, text: &str, expected: &str) -> Result<()> {
        let file = self.directory.path().join("sites.hcl");
        std::fs::write(&file, text)?;

        play(&self.cli, &format!("route apply {} {expected}", file.display()))
    }

    fn export(&self) -> Result<String> {
        self.cli.output(&["route", "export"])
    }
}

#[test]
fn a_file_is_applied_whole_or_not_at_all() -> Result<()> {
    let repository = Repository::new()?;
    repository.apply(SHOP, "-dry-run | 0 | www.shop.example/api leads to api")?;
    play(&repository.cli, "route list | 0 | No route found")?;

    repository.apply(SHOP, "| 0 | Routes: 5 changed, 0 unchanged")?;
    repository.apply(SHOP, "| 0 | Nothing changed")?;
    let exported = repository.export()?;

    let switched = SHOP.replace("blue", "green");
    for (text, refusal) in [
        (
            switched.replace("api\"  {", "api\" { hsts = true"),
            "sites.hcl: line 10: aliases and HSTS apply",
        ),
        (
            format!("{switched}route \"www.shop.example/x\" {{ service = \"api\" }}"),
            "line 18: www.shop.example is an alias",
        ),
        (format!("{switched}route \"Shop.Example\" {{ service = \"api\" }}"), "is also at"),
        (
            switched.replace("  htpasswd   = \"users\"\n", ""),
            "remove the protection of admin.shop.example",
        ),
        (switched.replace("  https   = true\n", ""), "serve shop.example without HTTPS"),
        (switched.replace("\"users\"", "\"stored:00\""), "no route of yours has the password file"),
        (SHOP.replace("blue", "red"), "line 2: web has no instance with the tag red"),
        (SHOP.replace("  tag     = \"blue\"\n", ""), "differ in their tags"),
        (
            switched.replace("www.shop", "admin.shop"),
            "the alias admin.shop.example has a route of its own",
        ),
        (String::new(), "has no route"),
    ] {
        repository.apply(&text, &format!("| 1 | {refusal}"))?;
        ensure!(repository.export()? == exported, "{refusal}");
    }

    let plainer = switched.replace("  sticky  = true\n", "").replace("\"users\"", "\"*\"");
    repository.apply(&plainer, "| 0 | it had -sticky Routes: 2 changed, 3 unchanged")?;
    let exported = repository.export()?;
    ensure!(!exported.contains("sticky") && !exported.contains("htpasswd"), "{exported}");
    Ok(())
}

#[test]
fn an_export_changes_nothing_and_keeps_passwords_and_pauses() -> Result<()> {
    let repository = Repository::new()?;
    repository.apply(SHOP, "| 0 | 5 changed")?;
    play(&repository.cli, "route pause shop.example | 0 | is paused")?;

    let exported = repository.export()?;
    ensure!(exported.contains("htpasswd = \"stored:") && !exported.contains("$2y$"), "{exported}");
    for text in [exported.clone(), repository.cli.output(&["route", "export", "-format=json"])?] {
        repository.apply(&text, "-prune | 0 | Nothing changed")?;
    }

    // The password moves with its site, and an alias becomes the main name.
    let renamed = exported
        .replace("admin.shop", "staff.shop")
        .replace("route \"shop.example", "route \"www.shop.example")
        .replace("[\"www.shop.example\"]", "[\"shop.example\"]");
    repository.apply(&renamed, "-prune | 0 | Removed the route admin.shop.example")?;
    repository.apply(&renamed, "-prune | 0 | Nothing changed")?;
    play(
        &repository.cli,
        "route list staff.shop.example | 0 | -htpasswd=stored:
         route list shop.example/api   | 0 | (alias of www.shop.example)",
    )
}

#[test]
fn pruning_leaves_other_teams_and_ports_alone() -> Result<()> {
    let repository = Repository::new()?;
    repository.apply(SHOP, "| 0 | 5 changed")?;
    play(
        &repository.cli,
        "route allow shop.example/blog blog | 0 | blog
         route set shop.example/blog blog   | 0 | leads to
         route set blog.example blog        | 0
         route set old.example web          | 0",
    )?;

    let only_host = r#"route "shop.example" { service = "web" tag = "blue" https = true }"#;
    repository.apply(only_host, "-prune | 0 | Routes: 4 changed")?;
    repository
        .apply(only_host, "-prune | 0 | -prune leaves admin.shop.example, blog.example alone")?;

    let exported = repository.export()?;
    let names = Vec::from_iter(
        exported.lines().filter_map(|line| line.strip_prefix("route ")?.split('"').nth(1)),
    );
    ensure!(
        names
            == ["admin.shop.example", "blog.example", "shop.example", "shop.example/blog", ":5432"],
        "{names:?}"
    );
    Ok(())
}
