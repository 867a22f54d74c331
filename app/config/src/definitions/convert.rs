//! Converts a definition to the body of a request, and reports wrong keys and values.

use super::keys::Rule::{Ignored, Is, Kept, List, NamedObjects, Names, Object};
use super::keys::{OTHERS, Rule, Shape, same};
use super::scope::Scope;
use crate::diagnostics::nearest;
use crate::values::into_items;
use consul_api::definitions;
use gocompat::json::Json;
use gocompat::settings::{Diagnostic, Kind, members, unknown};
use gocompat::tree::{Member, Place, Tree, Value};

/// Converts an object to the keys of requests.
pub(super) fn object(
    scope: &Scope,
    tree: Tree,
    shape: &Shape,
    diagnostics: &mut Vec<Diagnostic>,
) -> Json {
    let place = tree.place;
    let Some(members) = members(tree) else {
        let what = format!("{} must be an object", scope.path);
        diagnostics.push(Diagnostic { place, what });
        return Json::Null;
    };
    let mut out = Vec::new();
    for Member { key, place, tree } in members {
        if tree.value == Value::Null {
            continue;
        }
        match shape.iter().find(|(name, _)| same(name, &key)) {
            Some((name, rule)) => {
                member(&mut out, &scope.inside(name), rule, place, tree, diagnostics);
            }
            None if shape.iter().any(|(name, _)| *name == OTHERS) => {
                put(&mut out, &key, plain(tree));
            }
            None => {
                let known = shape.iter().map(|(name, _)| *name);
                let nearest = nearest(&key, known, diagnostics.len());
                let what = unknown(&format!("{}.{key}", scope.path), nearest);
                diagnostics.push(Diagnostic { place, what });
            }
        }
    }
    // Consul numbers the checks of `checks` before the one of `check`.
    if let Some(at) = out.iter().position(|(key, _)| key == "check") {
        let (_, last) = out.remove(at);
        put(&mut out, "checks", last);
    }
    Json::Object(out)
}

/// Converts the value of a key at `place`, and adds it to `out`.
fn member(
    out: &mut Vec<(String, Json)>,
    scope: &Scope,
    rule: &Rule,
    place: Place,
    tree: Tree,
    diagnostics: &mut Vec<Diagnostic>,
) {
    let key = scope.within.trim_end_matches('.');
    let mut report = |place, why| {
        diagnostics.push(Diagnostic { place, what: format!("{}{why}", scope.owners) });
    };
    match rule {
        Ignored => {}
        Kept(name) => put(out, name, plain(tree)),
        Is(kind, name) => match kind.read(key, tree) {
            Ok(value) => put(out, name, value),
            Err(why) => report(place, why.to_string()),
        },
        Names(kind, name) => match names(*kind, key, place, tree) {
            Ok(value) => put(out, name, value),
            Err((place, why)) => report(place, why),
        },
        NamedObjects(name, shape) => {
            let Some(members) = members(tree) else {
                return report(place, format!("{key} must be a block"));
            };
            let all = members.into_iter().map(|member| {
                let scope = scope.inside(&member.key);
                (member.key, object(&scope, member.tree, shape, diagnostics))
            });
            put(out, name, Json::Object(all.collect()));
        }
        Object(name, shape) => {
            if *name == "weights" && !out.iter().any(|(key, _)| key == name) {
                put(out, name, default_weights());
            }
            put(out, name, object(scope, tree, shape, diagnostics));
        }
        List(name, shape) => {
            let all = into_items(tree).into_iter().map(|tree| {
                let scope = scope.of(&tree);
                let place = tree.place;
                let before = diagnostics.len();
                let json = object(&scope, tree, shape, diagnostics);
                if name.starts_with("check") && diagnostics.len() == before {
                    let wrong = definitions::embedded_check(&json).err();
                    let wrong = wrong.map(|why| format!("{}{why}", scope.owners));
                    diagnostics.extend(wrong.map(|what| Diagnostic { place, what }));
                }
                json
            });
            let all = all.collect();
            put(out, name, Json::Array(all));
        }
    }
}

/// The defaults for weights in files. In requests, a missing weight is 0.
fn default_weights() -> Json {
    let one = || Json::Number("1".to_owned());
    Json::Object(vec![("passing".to_owned(), one()), ("warning".to_owned(), one())])
}

/// Converts an object with any keys, whose values are of this kind. An error has its position.
fn names(kind: Kind, key: &str, place: Place, tree: Tree) -> Result<Json, (Place, String)> {
    let Some(members) = members(tree) else {
        return Err((place, format!("{key} must be a block")));
    };
    let mut out = Vec::new();
    for Member { key: name, place, tree } in members {
        let value =
            kind.read(&format!("{key}.{name}"), tree).map_err(|why| (place, why.to_string()))?;
        put(&mut out, &name, value);
    }
    Ok(Json::Object(out))
}

/// Converts a value with unknown keys as Consul does: a list with one block becomes that block, and whole numbers have
/// no decimal point.
fn plain(tree: Tree) -> Json {
    match tree.value {
        Value::Number(text) => Json::Number(gocompat::number::whole(&text).unwrap_or(text)),
        Value::List(mut items)
            if items.len() == 1 && matches!(items[0].value, Value::Object(_)) =>
        {
            plain(items.remove(0))
        }
        Value::List(items) => Json::Array(items.into_iter().map(plain).collect()),
        Value::Object(members) => {
            let mut out = Vec::new();
            members.into_iter().for_each(|is| put(&mut out, &is.key, plain(is.tree)));
            Json::Object(out)
        }
        _ => tree.json(),
    }
}

/// Adds a member. If the key exists already, lists and objects are merged, and other values replaced.
fn put(out: &mut Vec<(String, Json)>, key: &str, value: Json) {
    let held = out.iter_mut().find(|(held, _)| held == key).map(|(_, value)| value);
    match (held, value) {
        (Some(Json::Array(list)), Json::Array(more)) => list.extend(more),
        (Some(Json::Object(object)), Json::Object(more)) => {
            more.into_iter().for_each(|(key, value)| put(object, &key, value));
        }
        (Some(held), value) => *held = value,
        (None, value) => out.push((key.to_owned(), value)),
    }
}
