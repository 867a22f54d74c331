//! The file of routes: a block `route "NAME" { … }` for each, whose keys are the flags of `route set`.

use super::{contents, list_of_flag};
use api::{RouteChange, RouteContent, RouteFile};
use gocompat::settings::{members, unknown};
use gocompat::tree::{Member, Place, Tree, Value};
use model::route::{Group, Host, InvalidRoute, Network, PortName, RouteName, Tag};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;

const BLOCK: &str = "route";

/// The keys of a block, in the order in which they are written.
const KEYS: [&str; 18] = [
    "service",
    "tag",
    "port",
    "protocol",
    "group",
    "https",
    "hsts",
    "aliases",
    "redirect_aliases",
    "allow_from",
    "htpasswd",
    "protected",
    "page",
    "strip_prefix",
    "timeout",
    "sticky",
    "close_connections",
    "eject",
];

/// What is wrong at one place.
#[derive(Debug)]
struct Mistake {
    place: Place,
    what: String,
}

/// Reads HCL or JSON. Messages call the file `shown`, and the files that it names are in `directory`.
pub fn parse(text: &str, shown: &str, directory: &Path) -> Result<RouteFile, String> {
    let at = |place: Place| format!("{shown}: line {}", place.line);

    // A route that such a comment hides would be pruned.
    let tree = gocompat::hcl::parse(text).map_err(|error| format!("{shown}: {error}"))?;
    if let Some(place) = gocompat::hcl::notation(text).overlong_comment {
        return Err(format!("{}: {}", at(place), gocompat::hcl::OVERLONG_COMMENT));
    }

    let located = |Mistake { place, what }| format!("{}: {what}", at(place));
    let mut file = RouteFile::default();
    for block in blocks(tree).map_err(located)? {
        file.places.push(at(block.place));
        file.routes.push(route(block, directory).map_err(located)?);
    }
    Ok(file)
}

/// The blocks, each with the name of its route as its key.
fn blocks(file: Tree) -> Result<Vec<Member>, Mistake> {
    let mut all = Vec::new();

    for Member { key, place, tree } in members_of(file)? {
        if key != BLOCK {
            return Err(Mistake { place, what: unknown(&key, Some(BLOCK)) });
        }
        all.extend(members_of(tree)?);
    }
    Ok(all)
}

fn members_of(tree: Tree) -> Result<Vec<Member>, Mistake> {
    let place = tree.place;
    let what = format!("expected a block such as {BLOCK} \"shop.example\" {{ service = \"web\" }}");

    members(tree).ok_or(Mistake { place, what })
}

fn route(block: Member, directory: &Path) -> Result<RouteChange, Mistake> {
    let place = block.place;
    let keys = members_of(block.tree)?;
    check::<RouteName>(&block.key).map_err(|what| Mistake { place, what })?;

    let mut route = RouteChange { route: block.key, ..RouteChange::default() };
    let mut seen = BTreeSet::new();
    for Member { key, place, tree } in keys {
        // The second of two lists would silently replace the first.
        if !seen.insert(key.clone()) {
            return Err(Mistake { place, what: format!("{key} is given twice; keep one of both") });
        }
        if !KEYS.contains(&key.as_str()) {
            return Err(Mistake {
                place,
                what: unknown(&key, algorithms::spelling::nearest(&key, KEYS.into_iter())),
            });
        }
        set(&mut route, &key, tree.value, directory)
            .map_err(|why| Mistake { place, what: format!("{key}: {why}") })?;
    }

    if route.service.is_empty() {
        return Err(Mistake { place, what: format!("the route {} needs a service", route.route) });
    }
    Ok(route)
}

/// The servers parse each value again, but only this reader knows its line.
fn set(route: &mut RouteChange, key: &str, value: Value, directory: &Path) -> Result<(), String> {
    match key {
        "service" => route.service = text(value)?,
        "tag" => route.tag = Some(word::<Tag>(value)?),
        "port" => route.target_port = Some(word::<PortName>(value)?),
        "protocol" => route.protocol = Some(text(value)?.parse()?),
        "group" => route.group = Some(word::<Group>(value)?),
        "https" => route.https = Some(truth(&value)?),
        "hsts" => route.hsts = Some(truth(&value)?),
        "aliases" => route.aliases = Some(list::<Host>(value)?),
        "redirect_aliases" => route.redirect_aliases = Some(truth(&value)?),
        "allow_from" => {
            let is_empty = value == Value::List(Vec::new());
            route.allow_from = Some(list::<Network>(value)?);
            if is_empty {
                return Err(format!(
                    "an empty list could mean nobody; write [\"{}\"] to admit everyone",
                    api::ANY
                ));
            }
        }
        "htpasswd" => route.htpasswd = Some(contents::password_file(&text(value)?, directory)?),
        "protected" => route.protected = Some(truth(&value)?),
        "page" => route.page = Some(contents::page(&text(value)?, directory)?),
        "strip_prefix" => route.strip_prefix = Some(truth(&value)?),
        "timeout" => route.timeout = Some(duration(value)?),
        "sticky" => route.sticky = Some(truth(&value)?),
        "close_connections" => route.close_connections = Some(truth(&value)?),
        "eject" => route.eject = Some(truth(&value)?),
        _ => unreachable!("{key} is not among the keys"),
    }
    Ok(())
}

fn text(value: Value) -> Result<String, String> {
    match value {
        Value::Text(text) => Ok(text),
        _ => Err("expected a string in double quotes".to_owned()),
    }
}

fn truth(value: &Value) -> Result<bool, String> {
    match value {
        Value::Bool(truth) => Ok(*truth),
        _ => Err("expected true or false".to_owned()),
    }
}

fn duration(value: Value) -> Result<String, String> {
    let given = text(value)?;

    match gocompat::duration::parse(&given) {
        Ok(_) => Ok(given),
        Err(_) => Err(format!("{given:?} is not a duration such as 30s or 5m")),
    }
}

/// A `T`, or the word for any.
fn word<T: FromStr<Err = InvalidRoute>>(value: Value) -> Result<String, String> {
    let given = text(value)?;

    if given != api::ANY {
        check::<T>(&given)?;
    }
    Ok(given)
}

/// One string counts as a list.
fn list<T: FromStr<Err = InvalidRoute>>(value: Value) -> Result<Vec<String>, String> {
    let given = match value {
        Value::List(items) => {
            items.into_iter().map(|item| text(item.value)).collect::<Result<_, _>>()?
        }
        other => vec![text(other)?],
    };

    let list = list_of_flag(&given).unwrap_or_default();
    list.iter().try_for_each(|item| check::<T>(item))?;
    Ok(list)
}

fn check<T: FromStr<Err = InvalidRoute>>(given: &str) -> Result<(), String> {
    given.parse::<T>().map(drop).map_err(|mistake| mistake.to_string())
}

/// The keys that a route has, with their values, in the order of [`KEYS`].
fn values(route: &RouteChange) -> impl Iterator<Item = (&'static str, serde_json::Value)> {
    let reference = |content: &Option<RouteContent>| match content {
        Some(RouteContent::Stored(stored)) => json!(contents::reference(stored)),
        _ => serde_json::Value::Null,
    };
    let all = [
        json!(route.service),
        json!(route.tag),
        json!(route.target_port),
        json!(route.protocol),
        json!(route.group),
        json!(route.https),
        json!(route.hsts),
        json!(route.aliases),
        json!(route.redirect_aliases),
        json!(route.allow_from),
        reference(&route.htpasswd),
        json!(route.protected),
        reference(&route.page),
        json!(route.strip_prefix),
        json!(route.timeout),
        json!(route.sticky),
        json!(route.close_connections),
        json!(route.eject),
    ];

    KEYS.into_iter().zip(all).filter(|(_, value)| !value.is_null())
}

/// The file in HCL, without a final line break.
pub fn to_hcl(file: &RouteFile) -> String {
    let block = |route: &RouteChange| {
        let lines: String = values(route)
            .map(|(key, value)| format!("  {key} = {}\n", hcl_value(&value)))
            .collect();
        format!("{BLOCK} {} {{\n{lines}}}", gocompat::hcl::quote(&route.route))
    };

    Vec::from_iter(file.routes.iter().map(block)).join("\n\n")
}

fn hcl_value(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(text) => gocompat::hcl::quote(text),
        serde_json::Value::Array(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(hcl_value)).join(", "))
        }
        other => other.to_string(),
    }
}

/// The file in JSON.
pub fn to_json(file: &RouteFile) -> serde_json::Value {
    let block = |route: &RouteChange| serde_json::Value::from_iter(values(route));
    let blocks = file.routes.iter().map(|route| (route.route.as_str(), block(route)));

    json!({ BLOCK: serde_json::Value::from_iter(blocks) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL_KEYS: &str = r#"route "shop.example" {
  service = "we\"b"
  tag = "blue"
  port = "http"
  protocol = "grpc"
  group = "*"
  https = true
  hsts = true
  aliases = ["shop.test", "www.shop.example"]
  redirect_aliases = true
  allow_from = ["10.0.0.0/8"]
  htpasswd = "stored:0123"
  protected = false
  page = "stored:4567"
  strip_prefix = true
  timeout = "1m30s"
  sticky = true
  close_connections = true
  eject = false
}

route ":5432" {
  service = "db"
}"#;

    fn read(text: &str) -> Result<RouteFile, String> {
        parse(text, "sites.hcl", Path::new("/nowhere"))
    }

    #[test]
    fn what_is_written_in_either_language_reads_the_same() {
        let file = read(ALL_KEYS).unwrap();
        assert_eq!(file.places, ["sites.hcl: line 1", "sites.hcl: line 22"]);
        assert_eq!(to_hcl(&file), ALL_KEYS);

        let again = read(&to_json(&file).to_string()).unwrap();
        assert!(file.routes.iter().all(|route| again.routes.contains(route)), "{again:?}");
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (line, expected) in [
            ("alias = []", "invalid config key alias; did you mean aliases?"),
            ("service = \"api\"", "service is given twice"),
            ("https = \"yes\"", "https: expected true or false"),
            ("tag = \"\"", "tag: the tag \"\" needs"),
            ("aliases = [\"a b\"]", "aliases: the host \"a b\""),
            ("allow_from = []", "allow_from: an empty list"),
            ("allow_from = [\"*\", \"10.0.0.1\"]", "allow_from: \"*\" is no network"),
            ("timeout = 30", "timeout: expected a string"),
            ("protocol = \"h3\"", "protocol: use http"),
            ("htpasswd = \"users\"", "htpasswd: cannot read /nowhere/users"),
        ] {
            let error = read(&format!("route \"a.example\" {{\n  service = \"web\"\n  {line}\n}}"))
                .unwrap_err();
            assert!(error.starts_with(&format!("sites.hcl: line 3: {expected}")), "{error}");
        }

        for (text, expected) in [
            ("\nroute \"a.example\" {}", "the route a.example needs a service"),
            ("\nroute \"a b\" {}", "the host \"a b\""),
            ("\nroute { service = \"web\" }", "expected a block"),
            ("\nroutes \"a.example\" {}", "invalid config key routes"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.starts_with(&format!("sites.hcl: line 2: {expected}")), "{error}");
        }
    }
}
