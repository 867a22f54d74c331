//! Tests of reading configuration blocks.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

const KEYS: [Key; 4] = [
    Key::text("path", "the directory to read"),
    Key::truth("strict", "whether it complains", false),
    Key::whole("retries", "how often it is read again", 3, 0, 100),
    Key::duration("interval", "how often it is read", SECOND, SECOND, Duration::from_secs(5400)),
];

fn read(text: &str) -> Result<Settings, String> {
    let tree = crate::hcl::parse(text).expect(text);
    let join = |all: Vec<Diagnostic>| {
        let lines = all.iter().map(|one| format!("{}: {}", one.place.line, one.what));
        lines.collect::<Vec<_>>().join("\n")
    };
    Settings::read("b", tree, &KEYS).map_err(join)
}

#[test]
fn a_block_is_read_with_its_keys() {
    let [path, strict, retries, interval] = &KEYS;
    let default = read(r#"PATH = "a""#).expect("only the path must be given");
    assert_eq!((default.text(path), default.truth(strict)), ("a", false));
    assert_eq!((default.whole(retries), default.duration(interval)), (3, SECOND));
    let given = r#"path = "b" path = ["a"] strict = true retries = 7.0 interval = "1m""#;
    let given = read(given).expect("it is valid");
    assert_eq!((given.text(path), given.truth(strict)), ("a", true));
    assert_eq!((given.whole(retries), given.duration(interval)), (7, SECOND * 60));
}

#[test]
fn a_string_may_have_a_default_and_a_list_may_be_required() {
    let keys = [
        Key::texts("urls", "where it is"),
        Key::text_or("user", "who logs in", ""),
        Key::text_or("domain", "the domain", "mesos"),
        Key::texts_or("order", "which comes first", &["a", "b"]),
    ];
    let [urls, user, domain, order] = &keys;
    let read = |text| Settings::read("b", crate::hcl::parse(text).expect(text), &keys);
    let default = read(r#"urls = ["x", "y"]"#).expect("only the URLs must be given");
    assert_eq!(
        (default.texts(urls), default.texts(order)),
        (&["x", "y"].map(str::to_owned)[..], &["a", "b"].map(str::to_owned)[..])
    );
    assert_eq!((default.text(user), default.text(domain)), ("", "mesos"));
    let given = read(r#"urls = ["x"] user = "u" domain = "" order = []"#).expect("it is valid");
    assert_eq!((given.text(user), given.text(domain), given.texts(order).len()), ("u", "", 0));
    for (text, expected) in [
        ("", "b needs urls: where it is"),
        ("urls = []", "b: urls must not be empty"),
        (
            "urls = \"x\"",
            "b: urls must be a list of strings, not a string; put it in square brackets",
        ),
    ] {
        assert_eq!(read(text).expect_err(text)[0].what, expected);
    }
    assert_eq!(
        keys.map(|key| key.row()),
        [
            "| `urls` | where it is | must be given |",
            "| `user` | who logs in | none |",
            "| `domain` | the domain | `\"mesos\"` |",
            "| `order` | which comes first | `[\"a\", \"b\"]` |",
        ]
    );
}

#[test]
fn every_error_is_reported_once() {
    for (text, expected) in [
        ("", "1: b needs path: the directory to read"),
        ("pth = 1", "1: invalid config key b: pth; did you mean path?"),
        ("path = \"\"", "1: b: path must not be empty"),
        ("path = 5", "1: b: path must be a string, not 5; write \"5\""),
        (
            "path = \"a\"\nretries = 101\ninterval = \"2h\"",
            "2: b: retries is out of range; it must be between 0 and 100\n\
             3: b: interval is out of range; it must be between 1s and 1h30m",
        ),
        (
            "path = \"a\" interval = 5",
            "1: b: interval must be a duration with its unit, not 5; write \"5s\" for seconds",
        ),
    ] {
        assert_eq!(read(text).err().as_deref(), Some(expected), "{text}");
    }
}

#[test]
fn the_manual_has_a_row_for_each_key() {
    assert_eq!(
        KEYS.map(|key| key.row()),
        [
            "| `path` | the directory to read | must be given |",
            "| `strict` | whether it complains | `false` |",
            "| `retries` | how often it is read again; 0 to 100 | `3` |",
            "| `interval` | how often it is read; 1s to 1h30m | `\"1s\"` |",
        ]
    );
}

#[test]
fn lists_are_read_by_name_and_changed_values_can_be_written_to_a_file() {
    let lists = Key::texts_by_name("lists", "what belongs together");
    let keys = [&KEYS[..], &[lists, Key::texts_or("kinds", "what is read", &["a"])]].concat();
    let read = |text: &str| Settings::read("b", crate::hcl::parse(text).expect(text), &keys);
    let default = read(r#"path = "a""#).expect("only the path must be given");
    assert!(default.texts_by_name(&lists).is_empty());
    let text = r#"path = "a \"\x24{x}\\" strict = false retries = 4 interval = "1m" kinds = ["b"]
        lists { "a.b" = ["0"], c = [], "a.b" = ["1", "2"] }"#;
    let given = read(text).expect("it is valid");
    assert_eq!(
        (given.text(&KEYS[0]), given.texts_by_name(&lists)["a.b"].len()),
        (r#"a "${x}\"#, 2)
    );
    let lines = given.changed(&keys);
    let expected = [
        r#"path = "a \"\x24{x}\\""#,
        "retries = 4",
        r#"interval = "1m""#,
        r#"lists = { "a.b" = ["1", "2"], "c" = [] }"#,
        r#"kinds = ["b"]"#,
    ];
    assert_eq!(lines, expected);
    assert_eq!(read(&lines.join("\n")), Ok(given));
    for (text, expected) in [
        ("lists = [\"b\"]", "b: lists must be a block"),
        ("lists { x = 5 }", "b: lists.x must be a list of strings, not 5"),
    ] {
        assert_eq!(read(&format!("path = \"a\" {text}")).expect_err(text)[0].what, expected);
    }
    assert_eq!(lists.row(), "| `lists` | what belongs together | none |");
}
