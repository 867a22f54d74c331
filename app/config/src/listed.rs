//! Reads definitions for `source "file"`, with the same parser as for the agent's configuration.

use crate::definitions::{Defined, Definition};
use crate::inputs::Inputs;
use std::path::Path;

/// Reads the definitions in a file and ignores its other keys.
pub fn read(path: &Path) -> sources::Defined {
    let files = Inputs { paths: vec![path.to_owned()], ..Inputs::default() }.definitions();
    let mut found = sources::Defined { services: Vec::new(), diagnostics: files.diagnostics };
    let mut alone = Vec::new();
    for (file, Definition { place, defined, .. }) in files.definitions {
        let place = format!("{file}:{}", place.line);
        match defined {
            Defined::Check(check) => alone.push((place, *check)),
            Defined::Service(service) => {
                let known: Vec<_> = found.services.iter().map(|is| is.instance.clone()).collect();
                match service.sidecar(&known) {
                    // A sidecar runs on the node of its service.
                    Ok(sidecar) => found.services.extend(sidecar.map(|mut sidecar| {
                        if sidecar.instance.address.is_empty() {
                            sidecar.instance.address =
                                service.registration.instance.address.clone();
                        }
                        sidecar
                    })),
                    Err(why) => found.diagnostics.push(format!("{place}: {why}")),
                }
                found.services.push(service.registration);
            }
        }
    }
    for (place, check) in alone {
        let instance = check.instance.fold();
        let service = found.services.iter_mut().find(|is| is.instance.id.fold() == instance);
        if let Some(service) = service {
            service.checks.push(check);
        } else {
            found.diagnostics.push(format!(
                "{place}: check {:?} belongs to no service of this file; put it into its `service` block",
                check.id.as_str()
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Registration;

    #[test]
    fn a_file_gives_its_services_with_all_their_checks() {
        let directory = tempfile::tempdir().expect("the temporary directory can be written");
        let path = directory.path().join("a.hcl");
        let text = r#"
            service { name = "web" port = 80 check { tcp = "localhost:80" interval = "1s" } }
            check { id = "more" service_id = "WEB" ttl = "1m" }
            check { id = "node" ttl = "1m" }
            data_dir = "/x"
            service { name = "bad" port = "x" }"#;
        std::fs::write(&path, text).expect("the directory can be written");
        let read = read(&path);
        let service = |is: &Registration| (is.instance.id.to_string(), is.checks.len());
        assert_eq!(read.services.iter().map(service).collect::<Vec<_>>(), [("web".to_owned(), 2)]);
        let wrong = read.diagnostics.join("\n");
        assert!(wrong.contains("a.hcl:6: service \"bad\": port must be a whole number"), "{wrong}");
        assert!(wrong.contains("a.hcl:4: check \"node\" belongs to no service"), "{wrong}");
    }
}
