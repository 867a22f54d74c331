//! Documents are split the same wherever the network cuts them.

use super::*;
use proptest::prelude::*;

const PLAN: Plan<char> = Plan::Object(&[
    ("a", Plan::Array(&Plan::Deliver('a'))),
    (
        "groups",
        Plan::Array(&Plan::Object(&[("b", Plan::Array(&Plan::Deliver('b'))), ("old", Plan::Skip)])),
    ),
    ("old", Plan::Skip),
]);

/// The chunks, as kind, parent and JSON, and what is left over.
type Split = (Vec<(char, usize, String)>, String);

fn split(json: &str, cuts: &[usize]) -> Result<Split, SplitError> {
    let mut splitter = Splitter::new(&PLAN);
    let mut chunks = Vec::new();
    let mut from = 0;
    for to in cuts.iter().copied().chain([json.len()]) {
        splitter.push(&json.as_bytes()[from..to], &mut |chunk| {
            let json = chunk.json.expect("it is small");
            chunks.push((chunk.kind, chunk.parent, String::from_utf8_lossy(json).into_owned()));
        })?;
        from = to;
    }
    let rest = splitter.finish()?;
    Ok((chunks, String::from_utf8(rest).expect("it was text")))
}

/// The same as literals.
type Expected<'e> = (&'e [(char, usize, &'e str)], &'e str);

#[track_caller]
fn check(json: &str, expected: Result<Expected<'_>, SplitError>) {
    let expected = expected.map(|(chunks, rest)| {
        let chunk =
            |(kind, parent, json): &(char, usize, &str)| (*kind, *parent, (*json).to_owned());
        (chunks.iter().map(chunk).collect::<Vec<_>>(), rest.to_owned())
    });
    assert_eq!(split(json, &[]), expected, "{json}");
    let all: Vec<usize> = (1..json.len()).collect();
    assert_eq!(split(json, &all), expected, "{json}, byte by byte");
}

#[test]
fn values_are_delivered_skipped_or_left_over() {
    check(r#"{"a":[1,"x",{"y":[2]}],"b":[3]}"#, {
        let chunks = &[('a', 0, "1"), ('a', 0, r#""x""#), ('a', 0, r#"{"y":[2]}"#)];
        Ok((chunks, r#"{"a":[null,null,null],"b":[3]}"#))
    });
    check(
        r#" { "groups" : [ { "id" : 1 , "b" : [ true ] } , { "b" : [ ] , "old" : { "a":[1] } } , {"b":[[]]} ] } "#,
        Ok((
            &[('b', 0, "true"), ('b', 2, "[]")],
            r#"{"groups":[{"id":1,"b":[null]},{"b":[],"old":null},{"b":[null]}]}"#,
        )),
    );
    check(r#"{"a":{"a":[1]},"groups":null}"#, Ok((&[], r#"{"a":{"a":[1]},"groups":null}"#)));
    check(
        r#"{"a":["\"]","\\","}{\\\""],"old":"\\"}"#,
        Ok((
            &[('a', 0, r#""\"]""#), ('a', 0, r#""\\""#), ('a', 0, r#""}{\\\"""#)],
            r#"{"a":[null,null,null],"old":null}"#,
        )),
    );
    check("{}", Ok((&[], "{}")));
    check("null", Ok((&[], "null")));
}

#[test]
fn invalid_and_cut_documents_are_rejected() {
    check("", Err(SplitError::Cut(0)));
    check(r#"{"a":[1"#, Err(SplitError::Cut(7)));
    check(r#"{"a":[{"x":"#, Err(SplitError::Cut(11)));
    check(r#"{"a":[1]"#, Err(SplitError::Cut(8)));
    check(r#"{"a" 1}"#, Err(SplitError::Invalid(5)));
    check("<html>", Err(SplitError::Invalid(0)));
    check("{} {}", Err(SplitError::Invalid(3)));
    check(r#"{"a":[1,]}"#, Err(SplitError::Invalid(8)));
    check("{,}", Err(SplitError::Invalid(1)));
}

#[test]
fn a_value_that_is_too_large_is_not_kept() {
    let mut splitter = Splitter::new(&PLAN);
    let mut seen = Vec::new();
    let mut push = |part: &[u8]| {
        splitter.push(part, &mut |chunk| seen.push(chunk.json.map(<[u8]>::len))).expect("valid");
    };
    push(br#"{"a":[""#);
    let part = vec![b'x'; 1 << 20];
    for _ in 0..=MAX_CHUNK >> 20 {
        push(&part);
    }
    push(br#"",1]}"#);
    assert_eq!(seen, [None, Some(1)]);
    assert_eq!(splitter.finish(), Ok(br#"{"a":[null,null]}"#.to_vec()));
}

#[test]
fn what_is_left_over_has_a_limit() {
    let mut splitter = Splitter::new(&PLAN);
    splitter.push(br#"{"x":""#, &mut |_| {}).expect("valid");
    let part = vec![b'x'; 1 << 20];
    let pushed = (0..=MAX_REST >> 20).try_for_each(|_| splitter.push(&part, &mut |_| {}));
    assert_eq!(pushed, Err(SplitError::TooLarge));
}

proptest! {
    #[test]
    fn any_json_gives_the_same_whether_it_is_split_or_not(
        values in prop::collection::vec(any_json(), 0..6),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..9),
    ) {
        let document = serde_json::json!({ "x": &values, "a": &values, "old": &values });
        let json = document.to_string();
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(json.len())).collect();
        cuts.sort_unstable();
        let (chunks, rest) = split(&json, &cuts).expect("valid JSON");
        let chunks: Vec<serde_json::Value> =
            chunks.iter().map(|(_, _, json)| serde_json::from_str(json).expect("valid")).collect();
        prop_assert_eq!(&chunks, &values);
        let nulls = vec![serde_json::Value::Null; values.len()];
        let expected = serde_json::json!({ "x": &values, "a": nulls, "old": null });
        prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&rest).expect("valid"), expected);
    }
}

fn any_json() -> impl Strategy<Value = serde_json::Value> {
    let leaf = prop_oneof![
        Just(serde_json::Value::Null),
        any::<i32>().prop_map(serde_json::Value::from),
        r#"[\[\]{}\\",:a-c]{0,6}"#.prop_map(serde_json::Value::from),
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(serde_json::Value::from),
            prop::collection::vec((r#"[\\"a]{0,3}"#, inner), 0..3)
                .prop_map(|pairs| serde_json::Value::Object(pairs.into_iter().collect())),
        ]
    })
}
