//! Go's rules, the errors and the limits. Whole templates are compared with the originals in the black-box tests.

use super::*;

struct Nothing;

impl Host for Nothing {
    fn call(&mut self, _: &'static str, _: Arguments<'_>) -> Result<Value, CallError> {
        Err(CallError::Failed("absent".to_owned()))
    }

    fn now(&mut self) -> i64 {
        1_709_210_096_120_000_000
    }
}

fn render(text: &str, options: &Options<'_>) -> Result<String, TemplateError> {
    let limits = Limits { steps: 200_000, text_bytes: 1 << 16, made_bytes: 1 << 24 };
    let dot = Value::map("".into(), [("a", "1")]);
    let bytes = Template::parse(text, options)?.render(&dot, &mut Nothing, limits)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[track_caller]
fn check(text: &str, expected: &str) {
    assert_eq!(render(text, &Options::of(Dialect::ConsulTemplate)).as_deref(), Ok(expected));
}

#[track_caller]
fn fails(text: &str, expected: &str) {
    let error = render(text, &Options::of(Dialect::ConsulTemplate)).expect_err(text).to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn actions_follow_the_rules_of_go() {
    check("a {{- 1 -}} b {{-1}} {{- /* }} */ -}} c", "a1b -1c");
    check("{{ 0x10 }} {{ 017 }} {{ 'a' }} {{ 1e6 }} {{ \"\\u00e9\\x41\" }}", "16 15 97 1e+06 éA");
    check(
        "{{ $a := 1 }}{{ if true }}{{ $a := 2 }}{{ end }}{{ $a }}{{ with 3 }}{{ $a = . }}{{ end }}{{ $a }}",
        "13",
    );
    check("{{ with 0 }}a{{ else with 2 }}{{ . }}{{ end }}{{ range 2 }}{{ . }}{{ end }}", "201");
    check("{{ and 0 (fail `x`) }}{{ or `a` (fail `x`) }}", "0a");
    check("{{ printf `%[2]s %[1]*d|%d` 3 `a` }}", "a %!d(string=a)|%!d(BADINDEX)");
    check(
        "{{ timestamp }} {{ timestamp `Mon _2 Jan 06 3PM .999` }}",
        "2024-02-29T12:34:56Z Thu 29 Feb 24 12PM .12",
    );
}

#[test]
fn a_missing_key_has_the_value_that_each_program_gives_it() {
    check("[{{ .b }}]", "[]");
    let nixy = Options { left: "[[", right: "]]", ..Options::of(Dialect::Nixy) };
    assert_eq!(render("{{[[ .b ]]}}", &nixy).as_deref(), Ok("{{<no value>}}"));
    assert!(render("[[ .b ]]", &Options { is_strict: true, ..nixy }).is_err());
}

#[test]
fn an_error_has_its_line_and_a_hint() {
    fails("\n{{ if 1 }}\n", "line 2: this `if` has no `end`");
    fails(
        "\n\n{{ servce `a` }}",
        "line 3: function \"servce\" not defined; did you mean \"service\"?",
    );
    fails("{{ getService }}", "the syntax \"bamboo\"");
    fails("{{ .a-b }}", "index . \"a-b\"");
    fails("{{ $x }}", "undefined variable");
    fails("{{ break }}", "outside of `range`");
    fails("{{ eq 1 `1` }}", "incompatible types");
    fails("{{ divide 0 1 }}", "division by zero");
    fails("{{ parseYAML `a: *b` }}", "unknown anchor");
}

#[test]
fn yaml_is_read_as_go_reads_it() {
    let template = |yaml: &str| format!("{{{{ parseYAML {} | toJSON }}}}", crate::quote(yaml));
    let reads = |yaml, json| check(&template(yaml), json);
    reads("# nothing", "null");
    reads("a:\nb: ''\nc: off\nd: 0x1_0", r#"{"a":null,"b":"","c":false,"d":16}"#);
    reads("\u{feff}a: 1\r\nb: |\r\n  x\r\n", r#"{"a":1,"b":"x\n"}"#);
    reads("a: [1,\n  2]\nb: one\n  two", r#"{"a":[1,2],"b":"one two"}"#);
    reads("---\na: 1\n---\nb: 2", r#"{"a":1}"#);
    reads("a: 1\na: 2", r#"{"a":2}"#);
    reads("[!!str 1, !!int '2', !own 3, !!binary aGk=]", r#"["1",2,"3","hi"]"#);
    reads("- &a {k: 1, l: 1}\n- {<<: *a, l: 2}", r#"[{"k":1,"l":1},{"k":1,"l":2}]"#);
    reads("<<: [{k: 1}, {k: 2}]", r#"{"k":1}"#);
    fails(&template("a: 1\nb: !!int x"), "line 2 of the YAML: the value is no !!int");
    fails(&template("<<: 1"), "needs a map");
    fails(&template("[a]: 1"), "a key must be");
    fails(&template("&a [*a]"), "levels");
    let doubled = (0..40).map(|nth| format!("- &a{} [*a{nth}, *a{nth}]\n", nth + 1));
    fails(&template(&format!("- &a0 x\n{}", doubled.collect::<String>())), "steps");
}

#[test]
fn invalid_yaml_is_read_only_where_go_reads_it() {
    let template = |yaml: &str| format!("{{{{ parseYAML {} }}}}", crate::quote(yaml));
    check(&template("- 'é'# c\n- [b]# c"), "[é [b]]");
    check(&template("é: [-, b, -]"), "map[é:[- b -]]");

    for value in ["@x", "%x", "`x`", "-", "- b", "]x", "\u{1b}[1m", "1\n- b", "[1"] {
        fails(&template(&format!("a: {value}")), "of the YAML");
    }
}

#[test]
fn an_execution_ends_at_its_limits() {
    fails("{{ define `a` }}{{ executeTemplate `a` }}{{ end }}{{ template `a` }}", "call itself");
    fails("{{ range 1000000000 }}{{ end }}", "steps");
    fails("{{ $s := `a` }}{{ range 99 }}{{ $s = print $s $s }}{{ end }}", "bytes");
    fails("{{ loop 1000000000000 }}", "bytes");
    fails("{{ $l := 1 }}{{ range 99 }}{{ $l = list $l }}{{ end }}", "levels");
    fails("{{ $d := dict }}{{ set $d `d` $d }}", "contains itself");
    fails(&format!("{{{{ {}", "(".repeat(9999) + "}}"), "nesting");
    check(
        "{{ $d := dict }}{{ $first := $d }}{{ range 9000 }}{{ $n := dict }}{{ $_ := set $d `n` $n }}{{ $d = $n }}{{ end }}",
        "",
    );
}

#[test]
fn the_manual_names_each_function() {
    let page = include_str!("../../../../docs/manual/go-templates.md");
    let own = Dialect::ALL.into_iter().flat_map(Dialect::own_functions);
    for Function { name, .. } in own.chain(Dialect::sprig_functions()) {
        assert!(page.contains(&format!("`{name}`")), "go-templates.md lacks {name}");
    }
}
