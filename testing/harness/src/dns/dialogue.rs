//! Runs the dialogues in `tests/golden`: catalog lines, queries and the expected responses.
//!
//! A line that is not indented begins a block with one of the words `config`, `catalog`, `ask`, `answer`,
//! `authority`, `error` (the code and text of an extended error) and `extra`. The order of records does not
//! matter, and empty sections may be omitted.

use super::world::World;
use dns::{Channel, Config, Outcome};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use testkit::dns::{packet, read};

/// Splits a text into blocks: line number, first word and lines.
fn blocks(text: &str) -> Vec<(usize, String, Vec<String>)> {
    let mut blocks: Vec<(usize, String, Vec<String>)> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let content = line.trim();
        if content.is_empty() || line.starts_with('#') {
            continue;
        }
        match (line.starts_with(' '), blocks.last_mut()) {
            (true, Some(block)) => block.2.push(content.to_owned()),
            _ => {
                let (word, rest) = content.split_once(' ').unwrap_or((content, ""));
                blocks.push((number + 1, word.to_owned(), vec![rest.trim().to_owned()]));
            }
        }
    }
    blocks
}

/// Runs a file in `tests/golden` of the tested crate. `schemes` gets the value of the setting `schemes`.
pub fn run(file: &str, schemes: Schemes) {
    let text = std::fs::read_to_string(Path::new("tests/golden").join(file).with_extension("txt"));
    let text = text.expect("readable");
    let mut config = Config::default();
    let mut world = World::new(config.clone());
    let mut got = Value::Null;
    for (line, word, content) in blocks(&text) {
        let here = format!("{file}:{line}");
        match word.as_str() {
            "config" => {
                config = Config::default();
                content[0]
                    .split_whitespace()
                    .for_each(|setting| set(&mut config, setting, schemes));
                world = World::new(config.clone());
            }
            "catalog" => world.lines(&content.join("\n")),
            "ask" => {
                unexpected(&here, &got);
                got = answer(&world, &content[0]);
            }
            "answer" => {
                check_head(&here, &content[0], &mut got);
                check(&here, "answer", &content[1..], &mut got);
            }
            "error" => {
                let error = got["error"].take();
                assert_eq!(error.as_str(), Some(content[0].as_str()), "{here}");
            }
            "authority" => check(&here, "authority", &content, &mut got),
            "extra" => check(&here, "additional", &content, &mut got),
            other => panic!("{here}: unknown word {other}"),
        }
    }
    unexpected(file, &got);
}

fn set(config: &mut Config, setting: &str, schemes: Schemes) {
    let (key, value) = setting.split_once('=').unwrap_or((setting, "true"));
    let number = || value.parse::<u32>().expect("a number");
    let seconds = || Duration::from_secs(u64::from(number()));
    match key {
        "enable_truncate" => config.enable_truncate = value.parse().expect("true or false"),
        "only_passing" => config.only_passing = true,
        "disable_compression" => config.disable_compression = true,
        "no_meta_txt" => config.enable_additional_node_meta_txt = false,
        "udp_answer_limit" => config.udp_answer_limit = number() as usize,
        "a_record_limit" => config.a_record_limit = number() as usize,
        "zone" => config.availability_zone = Some(value.into()),
        "prefer" => config.prefer = dns::Prefer::AvailabilityZone,
        "enough" => config.prefer_min_instances = value.parse().expect("a positive number"),
        "node_ttl" => config.node_ttl = seconds(),
        "schemes" => config.schemes.extend(schemes(value)),
        "domain" => config.domain = value.to_owned(),
        "alt_domain" => config.alt_domain = Some(value.to_owned()),
        "datacenter" => config.datacenter = value.to_owned(),
        "soa" => {
            let numbers: Vec<u32> =
                value.split(',').map(|n| n.parse().expect("a number")).collect();
            let [refresh, retry, expire, min_ttl] = numbers[..] else { panic!("four numbers") };
            config.soa = dns::Soa { refresh, retry, expire, min_ttl };
        }
        other => match other.strip_prefix("service_ttl.") {
            Some(service) => _ = config.service_ttl.insert(service.to_owned(), seconds()),
            None => panic!("unknown setting {other}"),
        },
    }
}

fn answer(world: &World, question: &str) -> Value {
    let words: Vec<&str> = question.split_whitespace().collect();
    let mut query = json!({"name": words[0], "type": words[1], "options": {}});
    let mut channel = Channel::Udp;
    let mut client = None;
    for word in &words[2..] {
        match word.split_once('=') {
            Some(("edns", size)) => query["options"]["bufsize"] = size.parse().expect("a number"),
            Some(("from", ip)) => client = Some(ip.parse().expect("an address")),
            Some((option @ ("ecs" | "class"), value)) => query["options"][option] = json!(value),
            _ if ["dnssec", "norecurse"].contains(word) => query["options"][word] = json!(true),
            _ if *word == "tcp" => channel = Channel::Tcp,
            _ => panic!("unknown option {word}"),
        }
    }
    let mut responder = world.responder();
    let mut out = vec![0; 65_535];
    match responder.answer_now(client, channel, &packet(&query), &mut out) {
        Outcome::Reply(reply) => read(&out[..reply.length]),
        other => panic!("{question}: {other:?}"),
    }
}

/// Checks the RCODE and flags, with `edns=SIZE` and `ecs=HEX` as echoed. `soa` stands for the default SOA
/// record in the authority section, which it removes.
fn check_head(here: &str, expected: &str, got: &mut Value) {
    take_error(got);
    let flags = got["flags"].as_array().expect("flags").iter();
    let flags = flags.filter_map(Value::as_str).filter(|flag| !["qr", "rd"].contains(flag));
    let edns = got["edns"]["udp"].as_u64().map(|size| format!("edns={size}"));
    let options = got["edns"]["options"].as_array().into_iter().flatten();
    let options = options.map(|option| match option["code"].as_u64() {
        Some(8) => format!("ecs={}", option["hex"].as_str().expect("text")),
        code => panic!("{here}: option {code:?}"),
    });
    let rcode = got["rcode"].as_str().expect("a code").to_owned();
    let mut words: Vec<String> =
        std::iter::once(rcode).chain(flags.map(str::to_owned)).chain(edns).chain(options).collect();
    if expected.ends_with(" soa") {
        let usual = "consul. 0 SOA ns.consul. hostmaster.consul. SERIAL 3600 600 86400 0";
        check(here, "authority", &[usual.to_owned()], got);
        words.push("soa".to_owned());
    }
    assert_eq!(words.join(" "), expected, "{here}");
    assert!(!got["edns"]["do"].as_bool().unwrap_or(false), "{here}");
}

/// Moves the extended error out of the OPT record's options, as text.
fn take_error(got: &mut Value) {
    let Some(options) = got["edns"]["options"].as_array_mut() else { return };
    let Some(at) = options.iter().position(|option| option["code"] == 15) else { return };
    let error = options.remove(at);
    let hex = error["hex"].as_str().expect("hex").as_bytes().chunks(2);
    let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).expect("ASCII"), 16);
    let bytes: Vec<u8> = hex.map(|pair| byte(pair).expect("hex")).collect();
    let (code, text) = bytes.split_first_chunk::<2>().expect("a code");
    let text = std::str::from_utf8(text).expect("UTF-8");
    got["error"] = json!(format!("{} {text}", u16::from_be_bytes(*code)).trim_end());
}

/// Compares a section and removes it from the response.
fn check(here: &str, section: &str, expected: &[String], got: &mut Value) {
    let mut expected: Vec<String> =
        expected.iter().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let mut records: Vec<String> =
        got[section].as_array().expect("records").iter().map(line).collect();
    // `N of NAME TYPE` stands for N randomly selected records.
    if let [some] = &expected[..]
        && let Some((count, what)) = some.split_once(" of").map(|(n, what)| (n, what.trim_start()))
    {
        assert_eq!(records.len().to_string(), count, "{here}: {records:?}");
        assert!(records.iter().all(|record| record.starts_with(what)), "{here}: {records:?}");
        expected.clear();
        records.clear();
    }
    expected.sort();
    records.sort();
    assert_eq!(records, expected, "{here}");
    got[section] = json!([]);
}

fn line(record: &Value) -> String {
    let text = |key: &str| record[key].as_str().unwrap_or("").to_owned();
    let mut data = text("rdata");
    if text("type") == "SOA" {
        let words = data.split(' ').enumerate();
        let words = words.map(|(at, word)| if at == 2 { "SERIAL" } else { word });
        data = words.collect::<Vec<_>>().join(" ");
    }
    format!("{} {} {} {data}", text("name"), record["ttl"], text("type"))
}

/// Checks that sections without a block were empty.
fn unexpected(here: &str, got: &Value) {
    let error = got.get("error").unwrap_or(&Value::Null);
    assert!(error.is_null(), "{here}: before it, an error was not returned of: {error}");
    for section in ["answer", "authority", "additional"] {
        let left = got.get(section).and_then(Value::as_array).map_or(0, Vec::len);
        assert_eq!(left, 0, "{here}: before it, {section} has more than was said: {got}");
    }
}

type Schemes = fn(&str) -> Vec<Arc<dyn dns::Scheme>>;
