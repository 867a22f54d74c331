//! Files follow the catalog, and only what shows a change is rendered.

use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use blackbox::expect::comes_to;
use blackbox::server::Launch;
use blackbox::wait::{SOON, until};

use super::{converge, put, register, status, wait_for_diagnostic, with_sink};

#[test]
fn a_file_follows_the_service_that_a_key_names() -> Result<()> {
    let launch = Launch::dev();
    let dir = launch.dir().to_owned();
    let log = launch.dir().join("log");
    let source = dir.join("ports.j2");
    std::fs::write(
        &source,
        "{% for one in service(key('name')) %}\n{{ one.Port }}\n{% endfor %}\n",
    )?;
    let keys = format!(
        "source = {source:?} perms = \"0640\" backup = true reload = \"echo x >> {}\"",
        log.display()
    );
    let server = with_sink(launch, "out", &keys).start()?;
    wait_for_diagnostic(&server, &["waits for a key", "name"])?;
    ensure!(!dir.join("out").exists());
    register(&server, "web", 80)?;
    register(&server, "db", 5432)?;
    put(&server, "name", "web")?;
    comes_to(&dir.join("out"), "80\n")?;
    put(&server, "name", "db")?;
    comes_to(&dir.join("out"), "5432\n")?;
    register(&server, "db", 5433)?;
    converge(&server)?;
    ensure!(std::fs::read_to_string(dir.join("out"))? == "5432\n5433\n");
    ensure!(std::fs::read_to_string(dir.join("out.bak"))? == "5432\n");
    ensure!(std::fs::metadata(dir.join("out"))?.permissions().mode() & 0o777 == 0o640);
    ensure!(std::fs::read_to_string(&log)? == "x\nx\nx\n");
    std::fs::write(&source, "{{ service('db') | length }}")?;
    comes_to(&dir.join("out"), "2")?;

    // A file that vanishes while `reload` runs is not written again. Only a newer write makes the wait cover that run.
    put(&server, "name", "web")?;
    converge(&server)?;
    std::fs::remove_file(dir.join("out"))?;
    comes_to(&dir.join("out"), "2")
}

#[test]
fn one_change_renders_only_the_templates_that_show_it() -> Result<()> {
    let mut launch = Launch::dev();
    for number in 0..20 {
        let text = format!(
            "{{{{ range loop {number} {} }}}}{{{{ len (service (print `s` .)) }}}}{{{{ end }}}}",
            number + 3
        );
        launch = with_sink(launch, &format!("t{number}"), &format!("contents = {text:?}"));
    }
    let server = launch.start()?;
    let counts = || -> Result<Vec<u64>> {
        converge(&server)?;
        let count = |number| {
            Ok(status(&server, &format!("t{number}"))?["Renderings"].as_u64().unwrap_or(0))
        };
        (0..20).map(count).collect()
    };
    comes_to(&launch.dir().join("t19"), "000")?;
    let before = counts()?;
    register(&server, "s7", 80)?;
    put(&server, "other", "x")?;
    let rendered =
        counts()?.into_iter().zip(before).enumerate().filter(|(_, (now, before))| now > before);
    let rendered: Vec<usize> = rendered.map(|(number, _)| number).collect();
    ensure!(rendered == [5, 6, 7], "{rendered:?}");
    comes_to(&launch.dir().join("t6"), "010")
}

#[test]
fn changes_wait_for_a_quiet_period_and_the_clock_alone_changes_no_file() -> Result<()> {
    let text = r#"contents = "{{ keyOrDefault `a` `none` }}" wait = "1h""#;
    let launch = with_sink(Launch::dev(), "slow", text);
    let launch = with_sink(launch, "quick", &text.replace("1h", "200ms:1s"));
    let launch = with_sink(
        launch,
        "rare",
        &text.replace("1h\"", "0s\" reload = \"true\" reload_interval = \"1h\""),
    );
    let launch = with_sink(
        launch,
        "clock",
        r#"contents = "{{ keyExists `a` | and false }} {{ timestamp `05.000000` }}""#,
    );
    let server = launch.start()?;
    for name in ["slow", "quick", "rare"] {
        comes_to(&launch.dir().join(name), "none")?;
    }
    converge(&server)?;
    (1..=5).try_for_each(|value| put(&server, "a", &value.to_string()))?;
    comes_to(&launch.dir().join("quick"), "5")?;
    comes_to(&launch.dir().join("slow"), "none")?;
    comes_to(&launch.dir().join("rare"), "none")?;
    until("a rendering after the change", SOON, || {
        let clock = status(&server, "clock")?;
        ensure!(clock["Renderings"].as_u64() > Some(2) && clock["Replaced"] == 1, "{clock}");
        Ok(())
    })
}

#[test]
fn a_client_agent_holds_only_what_its_templates_read() -> Result<()> {
    let server = Launch::durable().args(&["-node", "s1"]).start()?;
    (1..=3).try_for_each(|port| register(&server, "other", port))?;
    register(&server, "web", 80)?;
    put(&server, "name", "web")?;
    let text = "{{ range service (key `name`) }}{{ .Port }} {{ end }}";
    let launch = Launch::client_of(&server, "c1");
    let launch = with_sink(launch, "out", &format!("contents = {text:?}"));
    let agent = launch.listen()?;
    comes_to(&launch.dir().join("out"), "80 ")?;
    register(&server, "web", 81)?;
    comes_to(&launch.dir().join("out"), "80 81 ")?;
    let metrics = agent.client().get("/metrics")?.text();
    ensure!(metrics.contains("rutter_catalog_rows{table=\"instances\"} 2\n"), "{metrics}");

    put(&server, "name", "other")?;
    let [source, once] =
        ["in.ctmpl", "once"].map(|name| launch.dir().join(name).display().to_string());
    std::fs::write(&source, format!("{text}{{{{ env `WHO` }}}}"))?;
    let cli = agent.cli().env("WHO", "caller");
    ensure!(cli.output(&["template", &source, &once])?.starts_with("Wrote"));
    ensure!(cli.output(&["template", "-reload=false", &source, &once])?.contains("unchanged"));
    comes_to(once.as_ref(), "1 2 3 caller")
}
