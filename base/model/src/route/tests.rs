//! The names and options of routes, as people write them.

use super::*;

#[test]
fn a_name_gets_its_evident_meaning_and_prints_as_it_parses() {
    let cases = [
        ("Shop.Example.", "shop.example"),
        (" shop.example/\n", "shop.example"),
        ("HTTPS://Shop.Example:443/API/v1/", "shop.example/API/v1"),
        ("http://shop.example.:80", "shop.example"),
        ("shop.example/api/*", "shop.example/api"),
        ("*.Shop.Example/api", "*.shop.example/api"),
        ("localhost", "localhost"),
        (":05432", ":5432"),
    ];

    for (given, expected) in cases {
        let name: RouteName = given.parse().unwrap();
        assert_eq!(name.to_string(), expected, "{given}");
        assert_eq!(expected.parse(), Ok(name), "{given}");
    }
}

#[test]
fn a_mistake_in_a_name_is_explained() {
    let long_label = format!("{}.example", "a".repeat(64));
    let long_host = "a.".repeat(MAX_HOST / 2 + 2);
    let long_path = format!("a.example/{}", "a".repeat(MAX_PATH));
    let cases = [
        ("", "is empty"),
        ("/api", "is empty"),
        ("*.", "first label"),
        ("5432", "as in :5432"),
        ("5432/", "only digits"),
        ("http://5432.", "only digits"),
        (":0", "from 1 to 65535"),
        (":65536", "from 1 to 65535"),
        ("shop.example:8080", "not both"),
        ("postgres://db.example", "route a port"),
        ("https://me:secret@shop.example", "no user name"),
        ("shop.example/?a=b", "a query"),
        ("a.*.example", "first label"),
        ("bücher.example", "Punycode"),
        ("a..example", "between its dots"),
        ("-m.example", "hyphen"),
        ("a.example }", "contains ' '"),
        ("a.example\nbackend", "contains '\\n'"),
        ("a.example/%[src]", "contains '%'"),
        ("a.example/a*", "whole segments"),
        ("a.example/a/../b", "has a segment"),
        ("a.example//a", "has a segment"),
        (&long_label, "between its dots"),
        (&long_host, "longer than 253"),
        (&long_path, "longer than 256"),
    ];

    for (given, expected) in cases {
        let mistake = given.parse::<RouteName>().unwrap_err().to_string();
        assert!(mistake.contains(expected) && !mistake.contains("secret"), "{given:?}: {mistake}");
    }
}

#[test]
fn no_text_of_a_route_has_a_character_of_a_proxys_syntax() {
    for character in " \t\r\n\0\"'\\#$%{}()[],;".chars() {
        let word = format!("a{character}b");

        assert!(word.parse::<Host>().is_err(), "{word:?}");
        assert!(format!("/{word}").parse::<Path>().is_err(), "{word:?}");
        assert!(word.parse::<Tag>().is_err(), "{word:?}");
        assert!(word.parse::<Group>().is_err(), "{word:?}");
    }
}

#[test]
fn a_path_matches_whole_segments() {
    let path: Path = "/api".parse().unwrap();

    for (requested, matches) in
        [("/api", true), ("/api/", true), ("/api/v1", true), ("/apiary", false), ("/API", false)]
    {
        assert_eq!(path.matches(requested), matches, "{requested}");
    }
}
