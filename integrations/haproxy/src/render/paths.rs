//! The rules that keep a request from escaping its route by the spelling of its path. `catalog/names/request` does the same.
//!
//! They apply only to hosts with several paths, and change a request only if its spelling could mislead the program.

use crate::configuration::Map;
use crate::settings::Options;
use catalog::names::MAX_PARENT_SEGMENTS;
use marathon_lb::route::cleaned;
use marathon_lb::templates::quote;
use std::collections::BTreeMap;

/// The value for a path that is no stricter than its host. The value of any other path is its key in the map of routes.
const LENIENT: &str = "lenient";

/// What a path has if programs may read it in different ways.
const UNUSUAL: &str = r"[%;\\]|//|/\.\.?(/|$)";

const DOT_SEGMENT: &str = r"/\.\.?(/|$)";

/// The map of the paths, in lower case.
pub fn map(paths: &BTreeMap<String, Option<String>>, options: &Options) -> Map {
    let entry = |(path, key): (&String, &Option<String>)| {
        (path.clone(), key.as_deref().unwrap_or(LENIENT).to_owned())
    };

    Map {
        name: file_name(options),
        entries: paths.iter().map(entry).collect(),
        has_other_values: true,
    }
}

/// The ACL `host_has_paths`. It says what [`lookup_rules`] would find, without the cost of a variable.
pub fn acl(options: &Options) -> String {
    format!("  acl host_has_paths {} -m found\n", path_of_key(options))
}

fn path_of_key(options: &Options) -> String {
    quote::join([format!("var(txn.route_key),{}", converter(options)).as_str()])
}

/// The rules that follow the lookup of the route, and define the ACL `has_paths`.
pub fn lookup_rules(options: &Options) -> String {
    let path_of_key = path_of_key(options);

    format!(
        "  http-request set-var(txn.path_rule) {path_of_key}
  acl has_paths var(txn.path_rule) -m found
"
    )
}

fn converter(options: &Options) -> String {
    format!("lower,map_beg({})", options.directory.join(file_name(options)).display())
}

/// The rules that follow [`lookup_rules`]. `find_route` is the converter that looks up a route.
pub fn rules(find_route: &str, options: &Options) -> String {
    let word = |text: &str| quote::join([text]);
    let find_path = converter(options);

    let route_of_key = word(&format!("var(txn.route_key),{find_route}"));
    let path_of_normal_key = word(&format!("var(txn.normal_key),{find_path}"));
    let route_of_normal_key = word(&format!("var(txn.normal_key),{find_route}"));
    let decoded = word(&decoding());
    let normal = word(&normalising());
    let unusual = word(UNUSUAL);
    let dot_segment = word(DOT_SEGMENT);

    // Programs resolve dot segments differently, so the program gets the path that was matched. A stricter path wins over
    // the route of either spelling.
    format!(
        "  http-request set-var(txn.unusual_path) path if has_paths {{ path_reg {unusual} }}
  acl is_unusual var(txn.unusual_path) -m found
  http-request set-var(txn.decoded_path) {decoded} if is_unusual !{{ path_sub %00 }}
  http-request set-var(txn.normal_path) {normal} if is_unusual
  http-request deny deny_status 400 if is_unusual !{{ var(txn.normal_path) -m found }}
  http-request deny deny_status 400 if is_unusual {{ var(txn.normal_path) -m reg {dot_segment} }}
  http-request set-var(txn.normal_key) var(txn.route_key),field(1,/),concat(,txn.normal_path,/) if is_unusual
  http-request set-var(txn.normal_route) {route_of_normal_key} if is_unusual
  http-request set-var(txn.normal_rule) {path_of_normal_key} if is_unusual
  http-request set-var(txn.normal_path) var(txn.normal_path),url_enc,regsub(%2F,/,g) if is_unusual
  acl misleads var(txn.decoded_path) -m reg {dot_segment}
  acl misleads var(txn.normal_route),strcmp(txn.route),bool -m bool
  acl misleads var(txn.normal_rule),strcmp(txn.path_rule),bool -m bool
  http-request set-path %[var(txn.normal_path)] if is_unusual misleads
  http-request set-var(txn.route_key) var(txn.normal_key) if is_unusual
  http-request set-var(txn.path_rule) var(txn.normal_rule) if is_unusual !{{ var(txn.normal_rule) -m str {LENIENT} }}
  http-request set-var(txn.route_key) var(txn.path_rule) if has_paths !{{ var(txn.path_rule) -m str {LENIENT} }}
  http-request set-var(txn.route) {route_of_key} if has_paths
"
    )
}

/// Decodes the path, reads backslashes as slashes, and drops parameters such as `;jsessionid=1`.
fn decoding() -> String {
    // `url_dec` fails for a percent sign that begins no escape, which many programs take literally.
    let literal_percent =
        r#"regsub("%([^0-9a-fA-F]|[0-9a-fA-F][^0-9a-fA-F]|[0-9a-fA-F]?$)",'%25\1',g)"#;

    format!(
        r#"var(txn.unusual_path),{literal_percent},url_dec,regsub('[\\]',/,g),regsub(";[^/]*",,g)"#
    )
}

/// Removes the empty segments and the dot segments from the decoded path.
fn normalising() -> String {
    let parents = r",regsub('/[^/]+/\.\.(/|$)',/)".repeat(MAX_PARENT_SEGMENTS);

    format!(
        r"var(txn.decoded_path),regsub('/(\.?/)+',/,g),regsub('/\.$',/){parents},regsub('^(/\.\.)+(/|$)',/)"
    )
}

/// The name of the map's file. It has the name of the sink, because two sinks can share a directory.
fn file_name(options: &Options) -> String {
    format!("paths-{}.map", cleaned(&options.name))
}
