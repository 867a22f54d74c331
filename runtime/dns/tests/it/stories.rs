//! Sends the queries that were recorded with a real Consul, and compares the responses.
//!
//! Registrations are written directly to a catalog; the black-box test replays the same stories over HTTP.

use dns::{Channel, Config, Outcome, Responder, Soa};
use harness::dns::world::World;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testkit::dns::{packet, read};

/// Known differences: the story, its steps, and the reason.
const DIFFERENT: &[(&str, &[u64], &str)] = &[
    ("01-nodes", &[7, 10, 11, 12, 13, 17], NODATA_HAS_SOA),
    ("01-nodes", &[22], ALIAS_FOR_EVERY_TYPE),
    ("01-nodes", &[14, 15, 31], ONLY_AT_APEX),
    ("01-nodes", &[43, 44], HAS_NAMES_BELOW),
    ("01-nodes", &[52], SOA_OF_ZONE),
    ("02-services", &[16, 17], ONLY_AT_APEX),
    ("02-services", &[33, 34, 37], HAS_NAMES_BELOW),
    ("03-tags-and-rfc2782", &[10, 26], HAS_NAMES_BELOW),
    ("05-addr", &[2, 4, 5, 12], NODATA_HAS_SOA),
    ("05-addr", &[19], HAS_NAMES_BELOW),
    ("09-ttl", &[26], NODATA_HAS_SOA),
    ("10-limits", &[53, 54, 55, 56], OPT_KEPT),
    ("10-limits", &[58], ADDRESS_REMOVED),
    ("11-truncate", &[53, 54], OPT_KEPT),
    ("11-truncate", &[56], ADDRESS_REMOVED),
    ("13-hostnames", &[30], FOLLOWED_WITH_TYPE),
    ("16-odd-packets", &[16, 40], HAS_NAMES_BELOW),
    ("16-odd-packets", &[28, 30], HAS_REASON),
    ("16-odd-packets", &[33, 34, 37, 38], NODATA_HAS_SOA),
    ("17-domains", &[18], SOA_OF_ZONE),
    ("19-a-record-limit", &[9], HAS_REASON),
];

/// Names with existing names below them exist (RFC 8020): NOERROR instead of NXDOMAIN. All else is compared.
const HAS_NAMES_BELOW: &str = "it has names below";

/// Responses without answer records have the SOA (RFC 2308 §3), also for nodes and addresses. All else is
/// compared.
const NODATA_HAS_SOA: &str = "NODATA has an SOA";

/// Only the apex has SOA and NS records (RFC 1034 §4.2.1), not every name in the zone.
const ONLY_AT_APEX: &str = "only the apex has them";

/// Consul always returns the SOA of the first domain, also for the second one and in reverse zones.
const SOA_OF_ZONE: &str = "the SOA is that of the queried zone";

/// Consul omits the OPT record from shortened responses, but RFC 6891 §6.1.1 requires it in the response to
/// each query that has one. All else is compared.
const OPT_KEPT: &str = "OPT is kept";

/// Twenty records leave five bytes, too few for an extended error, so the last additional address is removed.
const ADDRESS_REMOVED: &str = "an address is removed for the reason";

/// Clients with EDNS get the reason for an empty or incomplete response (RFC 8914). All else is compared.
const HAS_REASON: &str = "the reason is returned";

/// A name that is an alias has its CNAME record for every type (RFC 1034 §3.6.2). All else is compared.
const ALIAS_FOR_EVERY_TYPE: &str = "an alias has its CNAME";

/// After a CNAME record come only records of the queried type (RFC 1034 §4.3.2). All else is compared.
const FOLLOWED_WITH_TYPE: &str = "no records of another type";

/// Stories that need the slow path. The black-box test replays them.
const UNSUPPORTED: &[&str] = &["06-prepared-queries", "14-recursors"];

#[test]
fn consuls_recorded_responses_are_reproduced() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/fixtures/consul/dns");
    let mut returned = 0;
    let mut differences = Vec::new();
    for story in stories(&folder) {
        differences.extend(replay(&story));
        returned += 1;
    }
    assert!(returned >= 10, "only {returned} stories found");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

fn stories(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let files = std::fs::read_dir(folder).expect("a folder of stories");
    files.map(|file| file.expect("a file").path()).filter(|path| {
        let is_unsupported = |name: &&str| path.file_stem() == Some(OsStr::new(name));
        path.extension().is_some() && !UNSUPPORTED.iter().any(is_unsupported)
    })
}

fn replay(path: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(path).expect("readable");
    let story: Value = serde_json::from_str(&text).expect("JSON");
    let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
    let world = World::new(config(&story["config"]));
    world.lines(
        "node n1 127.0.0.1 meta=consul-network-segment: meta=consul-version:1.21.0 passing
         consul consul n1:8300",
    );
    let mut responder = world.responder();
    let mut differences = Vec::new();
    for step in story["steps"].as_array().expect("steps") {
        if let Some(request) = step.get("request") {
            match request["path"].as_str().expect("a path") {
                "/v1/catalog/register" => world.register(request["body"].as_str().expect("a body")),
                "/v1/agent/maintenance?enable=true" => world.lines("node n1 127.0.0.1 critical meta=consul-network-segment: meta=consul-version:1.21.0"),
                other => panic!("{name}: {other}"),
            }
            continue;
        }
        let number = step["n"].as_u64().expect("a number");
        let known =
            DIFFERENT.iter().find(|(story, steps, _)| *story == name && steps.contains(&number));
        match (answer(&mut responder, &step["query"]), known) {
            (Some(got), None) if fits(step, &got) => {}
            (Some(got), Some((_, _, why))) => {
                check_difference(why, step, got, &format!("{name} {number}"));
            }
            (got, _) => differences.push(format!(
                "{name} {number} {}\n  wanted {}\n  got    {}",
                step["query"],
                step["response"],
                got.unwrap_or(Value::Null),
            )),
        }
    }
    differences
}

/// Checks that a response has the known difference, and no other.
fn check_difference(why: &str, step: &Value, mut got: Value, here: &str) {
    let count = |section: &Value| section.as_array().expect("records").len();
    let desired = &step["response"];
    match why {
        HAS_NAMES_BELOW => {
            assert_eq!(got["rcode"], "NOERROR", "{here}");
            got["rcode"] = json!("NXDOMAIN");
        }
        NODATA_HAS_SOA => {
            assert_eq!(soa_of(&got["authority"]), "consul.", "{here}");
            got["authority"] = json!([]);
        }
        ONLY_AT_APEX => {
            assert_eq!(got["answer"], json!([]), "{here}");
            assert_eq!(soa_of(&got["authority"]), "consul.", "{here}");
            return;
        }
        SOA_OF_ZONE => {
            let queried = got["question"][0][0].as_str().expect("a name");
            let section = if got["rcode"] == "NOERROR" { "answer" } else { "authority" };
            assert!(queried.ends_with(soa_of(&got[section])), "{here}: {got}");
            return;
        }
        ALIAS_FOR_EVERY_TYPE => {
            assert_eq!(got["answer"][0]["type"], "CNAME", "{here}");
            got["answer"] = json!([]);
        }
        FOLLOWED_WITH_TYPE => {
            assert_eq!(got["answer"], json!([desired["answer"][0]]), "{here}");
            got["answer"] = desired["answer"].clone();
        }
        OPT_KEPT => {
            assert_eq!(got["edns"]["udp"], step["query"]["options"]["bufsize"], "{here}");
            got["edns"] = Value::Null;
        }
        ADDRESS_REMOVED => {
            assert_eq!(count(&got["answer"]), count(&desired["answer"]), "{here}");
            assert_eq!(count(&got["additional"]), count(&desired["additional"]) - 1, "{here}");
            assert_eq!(got["edns"]["options"][0]["code"], 15, "{here}");
            return;
        }
        HAS_REASON => {
            let options = got["edns"]["options"].as_array_mut().expect("options");
            assert_eq!(options.pop().expect("an option")["code"], 15, "{here}");
        }
        other => panic!("{here}: {other}"),
    }
    assert!(fits(step, &got), "{here} differs by more: {got}");
}

/// The owner of the section's only record, which must be an SOA.
#[track_caller]
fn soa_of(section: &Value) -> &str {
    let records = section.as_array().expect("records");
    assert!(matches!(&records[..], [one] if one["type"] == "SOA"), "{records:?}");
    records[0]["name"].as_str().expect("a name")
}

fn answer(responder: &mut Responder, query: &Value) -> Option<Value> {
    let channel = match query["options"]["tcp"].as_bool() {
        Some(true) => Channel::Tcp,
        _ => Channel::Udp,
    };
    let mut out = vec![0; 65_535];
    match responder.answer_now(None, channel, &packet(query), &mut out) {
        Outcome::Reply(reply) => Some(read(&out[..reply.length])),
        _ => None,
    }
}

fn config(settings: &Value) -> Config {
    let dns = &settings["dns_config"];
    let seconds = |value: &Value| {
        let text = value.as_str().unwrap_or("0s");
        Duration::from_secs(text.trim_end_matches('s').parse().expect("seconds"))
    };
    let number = |value: &Value, or: u32| value.as_u64().map_or(or, |number| number as u32);
    let default = Config::default();
    let soa = Soa::default();
    let ttl = dns["service_ttl"].as_object().into_iter().flatten();
    let service_ttl: BTreeMap<String, Duration> =
        ttl.map(|(name, value)| (name.clone(), seconds(value))).collect();
    Config {
        domain: settings["domain"].as_str().unwrap_or("consul.").to_owned(),
        alt_domain: settings["alt_domain"].as_str().map(str::to_owned),
        datacenter: settings["datacenter"].as_str().unwrap_or("dc1").to_owned(),
        node_ttl: seconds(&dns["node_ttl"]),
        service_ttl,
        only_passing: dns["only_passing"].as_bool().unwrap_or(false),
        a_record_limit: number(&dns["a_record_limit"], 0) as usize,
        udp_answer_limit: number(&dns["udp_answer_limit"], 3) as usize,
        // The stories were recorded with Consul, whose default differs.
        enable_truncate: dns["enable_truncate"].as_bool().unwrap_or(false),
        enable_additional_node_meta_txt: dns["enable_additional_node_meta_txt"]
            .as_bool()
            .unwrap_or(true),
        soa: Soa {
            refresh: number(&dns["soa"]["refresh"], soa.refresh),
            retry: number(&dns["soa"]["retry"], soa.retry),
            expire: number(&dns["soa"]["expire"], soa.expire),
            min_ttl: number(&dns["soa"]["min_ttl"], soa.min_ttl),
        },
        ..default
    }
}

fn fits(step: &Value, got: &Value) -> bool {
    let desired = &step["response"];
    let heads = ["rcode", "opcode", "flags", "question", "edns"];
    let sections = ["answer", "authority", "additional"];
    heads.iter().all(|key| desired[*key] == got[*key])
        && sections.iter().all(|key| section_fits(step, key, &desired[*key], &got[*key]))
}

fn section_fits(step: &Value, key: &str, desired: &Value, got: &Value) -> bool {
    let texts = |records: &Value| -> Vec<String> {
        let records = records.as_array().expect("a list");
        records.iter().map(|record| plain(record).to_string()).collect()
    };
    let mut desired = texts(desired);
    let mut got = texts(got);
    if let Some(pool) = step["sampled"].get(key) {
        let pool = texts(pool);
        let mut left = pool.clone();
        let drawn = got.iter().all(|record| {
            let at = left.iter().position(|other| other == record);
            at.map(|at| left.swap_remove(at)).is_some()
        });
        return drawn && got.len() == desired.len();
    }
    let shuffled = step["shuffled"].as_array().into_iter().flatten();
    if shuffled.into_iter().any(|section| section == key) {
        desired.sort();
        got.sort();
    }
    desired == got
}

/// A record without the values that differ each time: the SOA's serial, the server's port and version.
fn plain(record: &Value) -> Value {
    let mut record = record.clone();
    let data = record["rdata"].as_str().expect("text").to_owned();
    let data = data
        .replace("{{port:server}}", "8300")
        .replace("consul-version={{version}}", "consul-version=1.21.0");
    let mut words: Vec<&str> = data.split(' ').collect();
    if record["type"] == "SOA" {
        words[2] = "SERIAL";
    }
    record["rdata"] = json!(words.join(" "));
    record
}
