//! Takes responses and rows from the recorded stories.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Data, FIRST_INDEX, items, text};
use crate::fixtures;

/// The longest successful response to each `GET` of the stories, with its index.
pub(super) fn responses(stories: &[&str]) -> BTreeMap<String, (String, Value)> {
    let mut found = BTreeMap::<String, (String, Value)>::new();
    for story in stories {
        let story = fixtures::json(&format!("consul/http/{story}.json"));
        let is_read =
            |step: &&Value| step["request"]["method"] == "GET" && step["response"]["status"] == 200;
        for step in items(&story["steps"]).filter(is_read) {
            let path = text(&step["request"]["path"]);
            let response = &step["response"];
            let body = filled(&response["body"]);
            if found
                .get(&path)
                .is_none_or(|(_, known)| known.to_string().len() < body.to_string().len())
            {
                found.insert(path, (text(&response["headers"]["X-Consul-Index"]), body));
            }
        }
    }
    found
}

/// A body with values for its placeholders.
fn filled(body: &Value) -> Value {
    let mut text =
        body.to_string().replace("\"{{port:server}}\"", "8300").replace("{{version}}", "1.21.0");
    for nth in 1..=9 {
        text = text.replace(
            &format!("{{{{uuid:{nth}}}}}"),
            &format!("{nth:08}-0000-4000-8000-000000000000"),
        );
    }
    serde_json::from_str(&text).expect("placeholders are inside strings")
}

/// The rows of the stories about reads: four nodes, of which `n1` is the server, and services `web` and `db`.
pub(super) fn data() -> Data {
    let body = |story, path: &str| responses(&[story]).remove(path).expect("it is recorded").1;
    let mut data = Data { index: FIRST_INDEX, services_index: FIRST_INDEX, ..Data::default() };
    for node in items(&body("23-catalog-reads", "/v1/internal/ui/nodes")) {
        let instances = items(&node["Services"]);
        data.instances
            .extend(instances.map(|it| ((text(&node["Node"]), text(&it["ID"])), it.clone())));
    }
    let nodes = body("23-catalog-reads", "/v1/catalog/nodes");
    data.nodes.extend(items(&nodes).map(|it| (text(&it["Node"]), it.clone())));
    let checks = body("24-health-reads", "/v1/health/state/any");
    data.checks
        .extend(items(&checks).map(|it| ((text(&it["Node"]), text(&it["CheckID"])), it.clone())));
    let keys = body("05-kv-lists", "/v1/kv/?recurse");
    data.keys.extend(items(&keys).map(|it| (text(&it["Key"]), it.clone())));
    let queries = body("30-prepared-queries", "/v1/query");
    data.queries.extend(items(&queries).map(|it| (text(&it["ID"]), it.clone())));
    for path in ["/v1/config/", "/v1/config/service-intentions"] {
        let entries = body("35-config-entries", path);
        data.entries
            .extend(items(&entries).map(|it| ((text(&it["Kind"]), text(&it["Name"])), it.clone())));
    }
    data
}
