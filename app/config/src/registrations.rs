//! Reads service definitions for `rutter services`, which sends them to an agent as requests.
//!
//! The parser is the same as for the agent's configuration, so both accept the same files. Other keys in such a file
//! are checked and ignored.

use crate::definitions::Defined;
use crate::diagnostics;
use crate::inputs::Inputs;
use anyhow::bail;
use gocompat::json::Json;
use std::path::PathBuf;

/// The requests for the definitions in files.
#[derive(Debug)]
pub struct Registrations {
    /// The bodies of the requests, in the order of the files.
    pub services: Vec<Json>,
    /// A warning for each definition that is not sent.
    pub warnings: Vec<String>,
}

impl Registrations {
    /// Reads files and directories. An error lists everything that is wrong, or states that no service is defined.
    pub fn read(paths: Vec<PathBuf>) -> anyhow::Result<Registrations> {
        let files = Inputs { paths, ..Inputs::default() }.definitions();
        if !files.diagnostics.is_empty() {
            bail!("{}", diagnostics::together(files.diagnostics));
        }
        let mut read = Registrations { services: Vec::new(), warnings: files.skipped };
        for (file, definition) in files.definitions {
            match definition.defined {
                Defined::Service(_) => read.services.push(definition.request),
                Defined::Check(check) => read.warnings.push(format!(
                    "{file}:{}: check {:?} is outside of a service and is not sent; move it into \
                     its `service` block",
                    definition.place.line,
                    check.id.as_str()
                )),
            }
        }
        for file in files.without_service {
            read.warnings.push(format!("{file}: no `service` or `services` in it"));
        }
        if read.services.is_empty() {
            bail!("{}\nnothing was sent", diagnostics::together(read.warnings));
        }
        read.warnings = read.warnings.into_iter().map(diagnostics::shortened).collect();
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &str)]) -> Result<(String, Vec<String>), String> {
        let directory = tempfile::tempdir().expect("the temporary directory can be written");
        let paths = files.iter().map(|(name, text)| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).expect("the directory can be written");
            path
        });
        let read = Registrations::read(paths.collect());
        let shown = format!("{}/", directory.path().display());
        let plain = |text: String| text.replace(&shown, "");
        let read = read.map_err(|error| plain(error.to_string()))?;
        let services = Json::Array(read.services).canonical();
        Ok((services, read.warnings.into_iter().map(plain).collect()))
    }

    #[test]
    fn what_an_agent_takes_from_files_is_sent() {
        let web = r#"service {
            name = "web" port = 80.0 enable_tag_override = true weights { passing = 10 }
            meta { my_key = "a" } tagged_addresses { my_lan { address = "a" port = 1 } }
            check { id = "up" ttl = "1m" } } data_dir = "/x" acl { enabled = true }"#;
        let sent = r#"{"checks":[{"checkid":"up","ttl":"1m"}],"enabletagoverride":true,"meta":{"my_key":"a"},"name":"web","port":80,"taggedaddresses":{"my_lan":{"address":"a","port":1}},"weights":{"passing":10,"warning":1}}"#;
        assert_eq!(read(&[("web.hcl", web)]), Ok((format!("[{sent}]"), vec![])));
        let several = r#"{"services": [{"Name": "a"}, {"name": "b"}], "service": {"name": "c"}}"#;
        let names = r#"[{"name":"a"},{"name":"b"},{"name":"c"}]"#;
        assert_eq!(read(&[("all.json", several)]), Ok((names.to_owned(), vec![])));
    }

    #[test]
    fn definitions_that_are_not_sent_are_warned_about() {
        let lone = "service { name = \"a\" }\ncheck { name = \"c\" ttl = \"1s\" }";
        let (_, warnings) =
            read(&[("a.hcl", lone), ("b.hcl", "server = true")]).expect("one is sent");
        assert_eq!(
            warnings,
            [
                "a.hcl:2: check \"c\" is outside of a service and is not sent; move it into its \
                 `service` block",
                "b.hcl: no `service` or `services` in it",
            ]
        );
        let bare = "{\"name\": \"web\",\n \"port\": 80}";
        assert_eq!(
            read(&[("web.json", bare)]).expect_err("nothing is registered"),
            "web.json:1: name is a key of a service; put it into a `service` block\n\
             web.json:2: port is a key of a service; put it into a `service` block"
        );
        assert_eq!(
            read(&[("a.hcl", "services = []")]).expect_err("nothing is registered"),
            "a.hcl: no `service` or `services` in it\nnothing was sent"
        );
    }
}
