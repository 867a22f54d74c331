//! After any failure the last good file stays, and the cause is reported.

use anyhow::{Result, ensure};
use blackbox::expect::comes_to;
use blackbox::server::Launch;

use super::{converge, put, wait_for_diagnostic, with_sink};

const VALUE: &str = r#"contents = "{{ keyOrDefault `a` `1` }}""#;

#[test]
fn the_last_good_file_stays_if_a_template_or_a_command_fails() -> Result<()> {
    let mut launch = Launch::dev();
    let dir = launch.dir().display().to_string();
    let sinks = [
        (
            "failing",
            r#"contents = "\n{{- keyOrDefault `a` `1` | parseInt }}""#.to_owned(),
            "line 2: parseInt",
        ),
        (
            "checked",
            format!("{VALUE} check = \"! grep bad '{{{{.}}}}' && ! grep bad {dir}/checked\""),
            "the file stays as it is",
        ),
        (
            "in-place",
            format!("{VALUE} check = \"! grep bad {dir}/in-place\""),
            "exit status: 1: bad; the file is as it was",
        ),
        (
            "reloaded",
            format!("{VALUE} reload = \"! grep bad {dir}/reloaded\""),
            "the previous file is back",
        ),
        (
            "hanging",
            format!(
                "{VALUE} command_timeout = \"2s\" check = \"! grep bad {{{{.}}}} || sleep 600\""
            ),
            "was killed",
        ),
    ];
    for (name, keys, _) in &sinks {
        launch = with_sink(launch, name, keys);
    }
    let server = launch.start()?;
    let all_have =
        |text| sinks.iter().try_for_each(|(name, ..)| comes_to(&launch.dir().join(name), text));
    all_have("1")?;
    converge(&server)?;
    put(&server, "a", "bad")?;
    wait_for_diagnostic(&server, &sinks.each_ref().map(|sink| sink.2))?;
    all_have("1")?;
    put(&server, "a", "2")?;
    all_have("2")?;
    converge(&server)?;
    let names: Vec<_> =
        std::fs::read_dir(launch.dir())?.flatten().map(|entry| entry.file_name()).collect();
    ensure!(!format!("{names:?}").contains(".rutter-"), "{names:?}");
    Ok(())
}

#[test]
fn two_sinks_cannot_write_one_file() -> Result<()> {
    let first = || with_sink(Launch::dev(), "a", r#"contents = "a""#);
    let launch = first();
    let same = format!("contents = \"b\" destination = \"{}/./a\"", launch.dir().display());
    let (status, output) = with_sink(launch, "b", &same).run()?;
    ensure!(!status.success() && output.contains("give each its own"), "{output}");
    let launch = with_sink(first(), "link", r#"contents = "b""#);
    std::os::unix::fs::symlink("a", launch.dir().join("link"))?;
    wait_for_diagnostic(&launch.start()?, &["another sink writes this file"])
}

#[test]
fn a_file_that_was_being_tried_at_a_kill_is_taken_back() -> Result<()> {
    let launch = with_sink(Launch::dev(), "out", r#"contents = "{{ key `a` }}""#);
    for (name, text) in
        [("out", "untried"), (".out.rutter-old", "good"), (".out.rutter-pending", "")]
    {
        std::fs::write(launch.dir().join(name), text)?;
    }
    let _server = launch.start()?;
    comes_to(&launch.dir().join("out"), "good")
}

#[test]
fn a_destination_may_be_a_link_to_another_file_system() -> Result<()> {
    let other = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    let launch = with_sink(with_sink(Launch::dev(), "link", VALUE), "directory", VALUE);
    std::os::unix::fs::symlink(other.path().join("new/file"), launch.dir().join("link"))?;
    std::fs::create_dir(launch.dir().join("directory"))?;
    let server = launch.start()?;
    comes_to(&other.path().join("new/file"), "1")?;
    ensure!(launch.dir().join("link").is_symlink());
    wait_for_diagnostic(&server, &["not a regular file"])
}

#[test]
fn templates_are_read_as_editors_save_them_or_refused_with_their_line() -> Result<()> {
    let launch = Launch::dev();
    let server = launch.start()?;
    let path = launch.dir().join("in").display().to_string();
    let run = |bytes: &[u8]| {
        std::fs::write(&path, bytes)?;
        server.cli().run(&["template", &path])
    };
    let go = "\u{feff}a\r\n{{- if\r\n true }} é{{ end }}\r\n";
    ensure!(run(go.as_bytes())?.out == "a é\r\n");
    ensure!(
        run(&go.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())?.out == "a é\r\n"
    );
    ensure!(run("\u{feff}{% if true %}\r\na\r\n{% endif %}\r\n".as_bytes())?.out == "a\r\n");
    for (text, words) in [
        (&b"a\n\xe9"[..], "line 2, column 1: this character is not valid UTF-8"),
        (b"\n\n{{ with secret \"a\" }}{{ end }}", "line 3: function \"secret\" is not supported"),
        (b"{% if true %}\n{{ nothing }}{% endif %}", "line 2: undefined value"),
        (b"{{ service \"web@dc9\" }}", "no path to the datacenter"),
        (b"{{ range .Apps }}{{ end }}", "set `syntax`"),
    ] {
        let ran = run(text)?;
        ensure!(ran.code == 1 && ran.err.contains(words) && ran.out.is_empty(), "{}", ran.err);
    }
    Ok(())
}
