//! Converts configuration files, and loads the result like an agent.

use super::*;
use config::{Inputs, Loaded};

static INTEGRATIONS: &[&integration::Integration] = &[&crate::INTEGRATION];

/// Converts a file, and loads the result beside a file with the data directory.
fn loaded(json: &str) -> (String, Loaded) {
    let converted = convert(json.as_bytes(), "config.json").expect(json);
    let directory = tempfile::tempdir().expect("the temporary directory can be written");
    let write = |name: &str, text: &str| {
        std::fs::write(directory.path().join(name), text).expect("the directory can be written");
    };
    write("agent.hcl", "data_dir = \"/x\"");
    write("mesos.hcl", &converted);
    integration::install(INTEGRATIONS);
    let paths = vec![directory.path().to_owned()];
    let inputs = Inputs { paths, only_checked: true, insecure: true, ..Inputs::default() };
    let loaded = inputs.load().unwrap_or_else(|why| panic!("{why}\n{converted}"));
    assert_eq!(loaded.warnings, Vec::<String>::new(), "{converted}");
    (converted, loaded)
}

/// The example of Mesos-DNS's documentation, with our values for the addresses.
const DOCUMENTED: &str = r#"{
  "zk": "zk://10.101.160.15:2181/mesos",
  "masters": ["10.101.160.15:5050", "10.101.160.16:5050", "10.101.160.17:5050"],
  "mesosCredentials": {"principal": "my-mesos-dns-principal", "secret": "super-secret"},
  "mesosAuthentication": "basic",
  "refreshSeconds": 30,
  "ttl": 60,
  "domain": "mesos",
  "port": 53,
  "resolvers": ["169.254.169.254"],
  "zoneResolvers": {"weave": ["172.17.0.1"]},
  "timeout": 5,
  "httpon": true,
  "dnson": true,
  "httpport": 8123,
  "externalon": true,
  "listener": "10.101.160.16",
  "SOAMname": "ns1.mesos",
  "SOARname": "root.ns1.mesos",
  "SOARefresh": 60,
  "SOARetry":   600,
  "SOAExpire":  86400,
  "SOAMinttl": 60,
  "IPSources": ["host", "netinfo"],
  "email": "root.mesos-dns.mesos"
}"#;

#[test]
fn the_documented_example_becomes_what_differs_from_our_defaults() {
    let (converted, _) = loaded(DOCUMENTED);
    assert_eq!(
        converted,
        r##"# Converted from "config.json".
ports { dns = 53 }
addresses { dns = "10.101.160.16" }
recursors = ["169.254.169.254"]
dns_config { recursor_timeout = "5s" }

source "mesos" "main" {
  masters = ["http://10.101.160.15:5050", "http://10.101.160.16:5050", "http://10.101.160.17:5050"]
  zk = "zk://10.101.160.15:2181/mesos"
  user = "my-mesos-dns-principal"
  password_file = "/etc/rutter/mesos.password"
}

mesos_dns {
  http_listener = "0.0.0.0"
  ip_sources = ["host", "netinfo"]
  zone_resolvers = { "weave" = ["172.17.0.1"] }
}

# Write the secret of the user to /etc/rutter/mesos.password.
# RefreshSeconds has no equivalent: changes are applied when the master reports them.
# "email" is unknown to Mesos-DNS and ignored."##
    );
}

#[test]
fn files_as_people_have_them_are_converted() {
    for (json, expected) in [
        // Keys in any case, numbers as text, a byte order mark, defaults.
        ("\u{feff}{\"MASTERS\": [\"m:5050\"], \"TTL\": \"30\"}", "  ttl = 30\n"),
        ("{\"masters\": [\"m:5050\"], \"resolvers\": null}", "recursors = [\"8.8.8.8\"]\n"),
        ("{\"masters\": [\"m:5050\"], \"resolvers\": []}", "# recursors = []\n"),
        ("{\"masters\": [\"m:5050\"], \"dnsOn\": false}", "ports { dns = -1 }\n"),
        ("{\"masters\": [\"m:5050\"], \"HttpOn\": false}", "  http_port = -1\n"),
        ("{\"masters\": [\"m:5050\"], \"mesosHTTPSOn\": true}", "  insecure = true\n"),
        (
            "{\"masters\": [\"m:5050\"], \"mesosHTTPSOn\": true, \"caCertFile\": \"/ca.pem\"}",
            "  masters = [\"https://m:5050\"]\n  ca_file = \"/ca.pem\"\n}",
        ),
        (
            "{\"masters\": [\"m:5050\"], \"mesosAuthentication\": \"iam\", \"IAMConfigFile\": \"/iam.json\"}",
            "  dcos_credentials_file = \"/iam.json\"\n",
        ),
        ("{\"masters\": [\"m:5050\"], \"a\\nttl = 5\": 1}", "# \"a\\nttl = 5\" is unknown"),
    ] {
        let (converted, _) = loaded(json);
        assert!(converted.contains(expected), "{json}\n{converted}");
    }
    let (converted, loaded) = loaded("{\"masters\": [\"m:5050\"], \"externalOn\": false}");
    assert!(!converted.contains("recursor"), "{converted}");
    assert!(loaded.own.setup(&loaded.config).blocks.get::<dns_block::MesosDns>().is_some());
}

#[test]
fn errors_name_the_line_and_the_key() {
    for (json, expected) in [
        ("{", "config.json:1:2: expected a key in double quotes, found the end of the file"),
        ("{\"ttl\": 60 // s\n}", "config.json:1:12: JSON has no comments; remove it"),
        ("[]", "config.json must have one JSON object"),
        (
            "{\n\"ttl\": \"soon\",\n\"dnsOn\": 1}",
            "config.json:2: ttl must be a whole number, not \"soon\"\n\
             config.json:3: dnsOn must be true or false, not 1",
        ),
        (
            "{\"masters\": [\"m:5050\"],\n\"httpPort\": 123456, \"IPSources\": [\"rkt\"]}",
            "config.json:2: mesos_dns: http_port is out of range; it must be between -1 and 65535",
        ),
        (
            "{\"masters\": [\"m:5050\"], \"mesosCredentials\": {\"secret\": 12345, \"principal\": 5}}",
            "config.json:1: mesosCredentials.principal must be a string, not 5; write \"5\"",
        ),
        ("{\"ttl\": 60}", "config.json: zk or masters must name the Mesos masters"),
        (
            "{\"zk\": \"zk://h/mesos\", \"httpOn\": false, \"dnsOn\": false}",
            "config.json: dnsOn or httpOn must be true",
        ),
    ] {
        let error = convert(json.as_bytes(), "config.json").expect_err(json);
        assert_eq!(error, expected, "{json}");
    }
}
