//! The files and flags of a configuration, kept so that it can be reloaded.

use crate::blocks::{self, Own};
use crate::config::Config;
use crate::definitions::{Defined, Definition};
use crate::diagnostics::{self, MAX_DIAGNOSTICS, Missed};
use crate::exposure::{self, Exposure};
use crate::format::Format;
use crate::loaded::{Fingerprint, Loaded, rejected_checks};
use crate::near_misses;
use crate::protection::refusals;
use crate::raw::{Merge, Raw};
use crate::reader::{Contents, parse, read_file, read_tree};
use crate::recursors;
use crate::resolve::{Use, resolve, scripts};
use crate::values::{OwnSetting, Setting};
use anyhow::{Context, bail};
use gocompat::tree::Tree;
use integration::KeyError;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Consul warns too. Only the operator knows who can reach the port.
const SCRIPTS_ARE_ON: &str = "enable_script_checks lets every client of the HTTP port run programs \
                              here as the agent's user; enable_local_script_checks does not";

/// The files and flags that a process was started with.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    /// The files and directories in the order of the flags; later ones override earlier ones.
    pub paths: Vec<PathBuf>,
    /// The language of all files; `None` selects it by the file's extension.
    pub format: Option<Format>,
    /// Settings that apply unless a file or a flag has them: those of the container image.
    pub defaults: Raw,
    /// The JSON of `CONSUL_LOCAL_CONFIG`, which overrides the files.
    pub local_config: Option<String>,
    /// The flags that have an effect; they override all files.
    pub flags: Raw,
    /// The other flags, as the keys of a file.
    pub other_flags: Option<Tree>,
    /// Configuration given as HCL text, which overrides the flags.
    pub fragments: Vec<String>,
    /// Whether `-dev` is set.
    pub dev: bool,
    /// Whether the program's name or its environment allows an open agent. The key `insecure` overrides it.
    pub insecure: bool,
    /// Whether the configuration is only validated.
    pub only_checked: bool,
    /// Whether the node counts as secured although its data directory is not, because `init` or `join` is about to
    /// secure it.
    pub assumes_secured: bool,
}

/// The errors in the files and flags, one a line.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Invalid {
    text: String,
    /// Whether one of the lines says that the agent needs a data directory.
    pub lacks_data_dir: bool,
}

/// The merged contents of all files and flags.
#[derive(Default)]
struct Gathered {
    raw: Raw,
    warnings: Vec<String>,
    places: Vec<(String, String)>,
    diagnostics: Vec<String>,
    settings: Vec<Setting>,
    own: Vec<OwnSetting>,
    definitions: Vec<(String, Definition)>,
    missed: Missed,
}

impl Gathered {
    fn add(&mut self, shown: &str, read: Contents) {
        self.raw.merge(read.raw);
        self.warnings.extend(read.warnings);
        self.places.extend(read.places);
        self.settings.extend(read.settings);
        self.own.extend(read.own);
        self.diagnostics.extend(read.diagnostics);
        self.missed.join(read.missed);
        let definitions = read.definitions.into_iter();
        self.definitions.extend(definitions.map(|definition| (shown.to_owned(), definition)));
    }

    /// A diagnostic about a key, with the place where the key was set last; `None` if it is a consequence of another
    /// one.
    fn placed(&self, fault: &anyhow::Error) -> Option<String> {
        let about = fault.downcast_ref::<KeyError>();
        let place = about.and_then(KeyError::key).and_then(|key| self.place_of(key));

        let keys = about.map(KeyError::keys).unwrap_or_default();
        if self.missed.explains(&keys, place.is_some()) {
            return None;
        }

        Some(match place {
            Some(place) => format!("{place}: {fault:#}"),
            None => format!("{fault:#}"),
        })
    }

    /// Where a key was set last. An entry of a map, such as `dns_config.service_ttl.web`, has the place of the map.
    fn place_of(&self, key: &str) -> Option<&str> {
        match self.places.iter().rfind(|(known, _)| known == key) {
            Some((_, place)) => Some(place),
            None => {
                let (parent, _) = key.rsplit_once('.')?;
                self.place_of(parent)
            }
        }
    }
}

/// The definitions in files, and all errors in them.
pub(super) struct Definitions {
    /// Each definition with its file.
    pub definitions: Vec<(String, Definition)>,
    /// All errors, one a line.
    pub diagnostics: Vec<String>,
    /// A warning for each file that was not read.
    pub skipped: Vec<String>,
    /// Files that define no service.
    pub without_service: Vec<String>,
}

impl Inputs {
    /// Reads all files and resolves them with the flags. An error lists everything that is wrong, one a line.
    pub fn load(&self) -> anyhow::Result<Loaded> {
        let files = self.fingerprint();
        let mut all = self.gather();
        let (mut config, own) = self.resolve(&mut all)?;

        all.warnings.extend(near_misses::in_repeated_sink_keys(&all.own));
        all.warnings.extend(near_misses::in_overridden_files(&all.own));

        let mut diagnostics = near_misses::in_blocked_endpoints(&config.http_api.block_endpoints);
        diagnostics.extend(crate::extras::read(&all.settings, &mut config, &mut all.warnings));
        if !diagnostics.is_empty() {
            bail!(diagnostics::together(diagnostics));
        }

        self.protect(&mut config, &mut all.warnings)?;
        own.check_tls(&config, &all.own)?;
        config.connect.read(&all.settings, &mut all.warnings);
        let exposure = self.check_exposure(&config, &own, &mut all)?;

        let domains = own.setup(&config).domains;
        let domains: Vec<&str> = domains.iter().map(String::as_str).collect();
        all.warnings.extend(recursors::unused(&own.zone_recursors, &domains));
        config.dns.recursors.zones = own.zone_recursors.clone();
        if config.checks.scripts == agent::Scripts::On {
            all.warnings.push(SCRIPTS_ARE_ON.to_owned());
        }
        all.warnings.extend(config.warnings.iter().cloned());

        let mut typed = serde_json::to_value(&all.raw)?;
        if let Some(typed) = typed.as_object_mut() {
            typed.extend(blocks::json(&all.own));
            typed.extend(crate::restart::comparable(&all.settings));
        }

        let definitions = all.definitions;
        let blocks = all.own;
        let warnings = Vec::new();
        let mut loaded =
            Loaded { config, own, exposure, warnings, typed, files, definitions, blocks };
        all.warnings.extend(loaded.undiscoverable());
        if self.only_checked {
            all.warnings.extend(loaded.absent_services());
        }

        let mut found = BTreeSet::new();
        let warnings = all.warnings.into_iter().map(diagnostics::shortened);
        loaded.warnings = warnings.filter(|warning| found.insert(warning.clone())).collect();
        Ok(loaded)
    }

    /// The merged settings as they are written, without defaults. Errors are left for [`Inputs::load`] to report.
    pub fn written(&self) -> Raw {
        self.gather().raw
    }

    /// Resolves the parts that do not depend on each other, so that the errors of all parts are reported together.
    fn resolve(&self, all: &mut Gathered) -> anyhow::Result<(Config, Own)> {
        let (access, wrong) = crate::acl::resolve(&all.settings, &mut all.warnings);
        all.diagnostics.extend(wrong);
        all.diagnostics.extend(refusals(&all.settings));
        all.diagnostics.extend(near_misses::in_settings(&all.settings, &mut all.warnings));

        let (tls, wrong) = crate::tls::resolve(&all.settings, &mut all.warnings);
        all.diagnostics.extend(wrong);

        let (own, wrong) = blocks::resolve(&all.own);
        all.diagnostics.extend(wrong);
        all.warnings.extend(own.watches.warnings.iter().cloned());
        // An agent starts despite an invalid watch, and only logs it.
        if self.only_checked {
            all.diagnostics.extend(own.watches.diagnostics());
        }

        let resolved = resolve(all.raw.clone(), if self.dev { Use::Dev } else { Use::Serve });
        let mut lacks_data_dir = false;
        match &resolved {
            Ok(config) => all.diagnostics.extend(own.conflicts(config, &all.own)),
            Err(faults) => {
                for fault in &faults.0 {
                    let Some(diagnostic) = all.placed(fault) else { continue };
                    all.diagnostics.push(diagnostic);

                    // The only error about this key is that it is missing.
                    if fault.downcast_ref().and_then(KeyError::key) == Some("data_dir") {
                        // Repeated errors are shown once, so they do not count towards the limit.
                        all.diagnostics.dedup();
                        lacks_data_dir = all.diagnostics.len() <= MAX_DIAGNOSTICS;
                    }
                }
            }
        }

        let scripts = scripts(&all.raw);
        for (file, definition) in &all.definitions {
            all.diagnostics.extend(rejected_checks(file, definition, scripts, &all.missed));
        }

        if !all.diagnostics.is_empty() {
            let text = diagnostics::together(std::mem::take(&mut all.diagnostics));
            bail!(Invalid { text, lacks_data_dir });
        }
        Ok((Config { access, tls, ..resolved? }, own))
    }

    /// Adds what `operator secure` has done to this node, and checks the whole.
    fn protect(&self, config: &mut Config, warnings: &mut Vec<String>) -> anyhow::Result<()> {
        match config.data.as_deref().map(crate::steps::Steps::load) {
            Some(Ok(steps)) => config.secured = steps,
            // Others than the agent's user may validate.
            Some(Err(error)) if !self.only_checked => bail!(error),
            _ => {}
        }
        if self.assumes_secured {
            config.secured.done.extend(crate::steps::Step::all());
        }

        config.access.acl = config.secured.acl(config.access.acl);
        let diagnostics = crate::tls_checks::complete(config, warnings);
        if !diagnostics.is_empty() {
            bail!("{}", diagnostics::together(diagnostics));
        }
        Ok(())
    }

    /// Fails if the agent would be open to strangers, and nobody has chosen that.
    fn check_exposure(
        &self,
        config: &Config,
        own: &Own,
        all: &mut Gathered,
    ) -> anyhow::Result<Exposure> {
        let is_chosen = exposure::is_chosen(&all.settings, self.dev || self.insecure)?;
        let exposure = Exposure::of(config, &own.ports(config), is_chosen);

        let Some(refusal) = exposure.refusal(config) else { return Ok(exposure) };

        // An agent that gets its data directory as a flag may get its address or its key as flags too.
        if self.only_checked && self.flags.data_dir.is_some() {
            all.warnings.push(format!("without further flags, {refusal}"));
            return Ok(exposure);
        }
        bail!(refusal)
    }

    /// The definitions in the files, whatever other keys the files have.
    pub(super) fn definitions(&self) -> Definitions {
        let mut all = Gathered::default();
        let mut skipped = Vec::new();
        let mut without_service = Vec::new();
        for path in &self.paths {
            let files = self.files(path).unwrap_or_else(|error| {
                all.diagnostics.push(format!("{error:#}"));
                Files::default()
            });
            skipped.extend(files.skipped);
            for file in files.files {
                let shown = file.display().to_string();
                let read = read_file(&file, self.format);
                if !read.definitions.iter().any(|is| matches!(is.defined, Defined::Service(_))) {
                    without_service.push(shown.clone());
                }
                all.add(&shown, read);
            }
        }
        let Gathered { definitions, diagnostics, .. } = all;
        Definitions { definitions, diagnostics, skipped, without_service }
    }

    fn gather(&self) -> Gathered {
        let mut raw = if self.dev { Raw::dev() } else { Raw::default() };
        // Lists are joined, but default recursors are replaced.
        raw.merge(Raw { recursors: None, ..self.defaults.clone() });
        let mut all = Gathered { raw, ..Gathered::default() };
        for path in &self.paths {
            match self.files(path) {
                Ok(Files { files, skipped }) => {
                    all.warnings.extend(skipped);
                    for file in files {
                        all.add(&file.display().to_string(), read_file(&file, self.format));
                    }
                }
                Err(error) => all.diagnostics.push(format!("{error:#}")),
            }
        }

        if let Some(json) = &self.local_config {
            let shown = "CONSUL_LOCAL_CONFIG";
            all.add(shown, parse(json, Format::Json.parser(), shown));
        }
        if let Some(flags) = &self.other_flags {
            all.add("flags", read_tree(flags.clone(), "flags"));
        }
        all.raw.merge(self.flags.clone());
        for (n, fragment) in self.fragments.iter().enumerate() {
            let shown = format!("flags-{n}.hcl");
            all.add(&shown, parse(fragment, Format::Hcl.parser(), &shown));
        }
        all.raw.recursors = all.raw.recursors.or_else(|| self.defaults.recursors.clone());
        all
    }

    /// The files of a path. For a directory these are its files with the extension of a supported language, in
    /// alphabetical order, without those of subdirectories.
    fn files(&self, path: &Path) -> anyhow::Result<Files> {
        let shown = path.display();
        let kind = std::fs::metadata(path).with_context(|| format!("cannot read {shown}"))?;
        if !kind.is_dir() {
            return Ok(Files { files: vec![path.to_owned()], skipped: Vec::new() });
        }
        let mut files = Vec::new();
        let mut skipped = Vec::new();
        let entries = std::fs::read_dir(path).with_context(|| format!("cannot read {shown}"))?;
        for entry in entries {
            let file = entry.with_context(|| format!("cannot read {shown}"))?.path();
            // Links are followed; a broken link counts as a file.
            if std::fs::metadata(&file).is_ok_and(|is| is.is_dir()) {
                continue;
            }
            let ending = file.extension().and_then(|ending| ending.to_str());
            if self.format.is_some() || matches!(ending, Some("hcl" | "json")) {
                files.push(file);
            } else {
                skipped.push(format!(
                    "skipping file {}, extension must be .hcl or .json, or config format must be \
                     set",
                    file.display()
                ));
            }
        }
        files.sort();
        skipped.sort();
        Ok(Files { files, skipped })
    }

    /// The state of all files, to detect changes.
    pub fn fingerprint(&self) -> Fingerprint {
        let listed = |path: &PathBuf| match self.files(path) {
            Ok(Files { files, .. }) => files,
            Err(_) => vec![path.clone()],
        };
        let seen = |file: PathBuf| {
            let found = std::fs::metadata(&file).ok().filter(std::fs::Metadata::is_file);
            (file, found.map(|is| (is.len(), is.ino(), is.mtime(), is.mtime_nsec())))
        };
        self.paths.iter().flat_map(listed).map(seen).collect()
    }
}

#[derive(Default)]
struct Files {
    files: Vec<PathBuf>,
    skipped: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaded::changed;
    use model::Instance;
    use rutter_core::RegisterError;

    fn inputs(paths: &[&Path]) -> Inputs {
        let paths = paths.iter().map(|path| path.to_path_buf()).collect();
        Inputs { paths, dev: true, ..Inputs::default() }
    }

    #[test]
    fn flags_override_files_and_hcl_text_overrides_flags() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.json");
        let flags = Raw { node_name: Some("flag".to_owned()), ..Raw::default() };
        let inputs = Inputs { flags, ..inputs(&[&file]) };
        std::fs::write(&file, r#"{"node_name": "file", "log_level": "warn"}"#).unwrap();
        let first = inputs.load().unwrap();
        assert_eq!(first.config.node.name, "flag".into());
        std::fs::write(&file, r#"{"node_name": "other", "log_level": "debug"}"#).unwrap();
        let second = inputs.load().unwrap();
        assert_eq!(second.config.log_level, tracing::Level::DEBUG);
        assert_eq!(changed(&first.typed, &second.typed), ["log_level"]);
        let fragments = vec!["node_name = \"fragment\"".to_owned(), "check {}".to_owned()];
        let inputs = Inputs { fragments, ..inputs };
        let error = inputs.load().map(|_| ()).unwrap_err().to_string();
        assert_eq!(error, "flags-1.hcl:1: check: Missing check name");
        let inputs = Inputs { fragments: inputs.fragments[..1].to_vec(), ..inputs };
        assert_eq!(inputs.load().unwrap().config.node.name, "fragment".into());
        std::fs::write(&file, "{").unwrap();
        assert!(inputs.load().is_err());
    }

    #[test]
    fn files_of_a_directory_are_read_in_order_and_lists_are_merged() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        std::fs::write(at("b.hcl"), "datacenter = \"b\"\nservice { name = \"web\" }").unwrap();
        std::fs::write(at("a.json"), r#"{"datacenter": "a", "services": [{"name": "db"}]}"#)
            .unwrap();
        std::fs::write(at("notes.txt"), "not read").unwrap();
        std::fs::create_dir(at("inner.hcl")).unwrap();
        std::fs::write(at("inner.hcl/c.hcl"), "nope = 1").unwrap();
        let loaded = inputs(&[directory.path(), &at("a.json")]).load().unwrap();
        // The file that is read twice is read last.
        assert_eq!(loaded.config.datacenter, "a");
        let names = loaded.definitions(Vec::new()).unwrap().services;
        let names: Vec<_> = names.iter().map(|is| is.instance.id.to_string()).collect();
        assert_eq!(names, ["db", "web", "db"]);
        assert_eq!(loaded.warnings.len(), 1, "{:?}", loaded.warnings);
        assert!(loaded.warnings[0].contains("notes.txt, extension must be"));
        let all = Inputs { format: Some(Format::Hcl), ..inputs(&[directory.path()]) };
        let error = all.load().map(|_| ()).unwrap_err().to_string();
        assert!(error.contains("notes.txt:1:"), "{error}");
    }

    #[test]
    fn errors_in_several_files_are_reported_together() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        std::fs::write(at("a.hcl"), "datacenter = \"a b\"\nlog_level = \"loud\"").unwrap();
        let checks = "\ncheck { name = \"s\" args = [\"x\"] interval = \"1s\" }
            check { name = \"c\" os_service = \"x\" interval = \"1s\" }";
        std::fs::write(at("b.hcl"), checks).unwrap();
        // It may allow scripts.
        std::fs::write(at("c.json"), "{").unwrap();
        let absent = at("absent.hcl");
        let error = inputs(&[directory.path(), &absent]).load().map(|_| ()).unwrap_err();
        let shown = directory.path().display().to_string();
        let found = error.to_string().replace(&shown, "");
        let lines: Vec<&str> = found.lines().collect();
        assert_eq!(
            lines,
            [
                "/c.json:1:2: expected a key in double quotes, found the end of the file",
                "cannot read /absent.hcl: No such file or directory (os error 2)",
                "/a.hcl:1: datacenter can only contain lowercase alphanumeric, - or _ characters.",
                "/a.hcl:2: log_level \"loud\" is none of trace, debug, info, warn, err",
                "/b.hcl:3: check \"c\": OSService checks are not supported",
            ]
        );
    }

    fn checked(text: &str) -> Result<Vec<String>, String> {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("a.hcl"), format!("data_dir = \"/x\"\n{text}"))
            .unwrap();
        let paths = vec![directory.path().to_owned()];
        let inputs = Inputs { paths, only_checked: true, insecure: true, ..Inputs::default() };
        let shown = format!("{}/", directory.path().display());
        match inputs.load() {
            Ok(loaded) => {
                Ok(loaded.warnings.iter().map(|found| found.replace(&shown, "")).collect())
            }
            Err(error) => Err(error.to_string().replace(&shown, "")),
        }
    }

    #[test]
    fn names_that_dns_cannot_serve_are_warned_about() {
        let invalid = "will not be discoverable via DNS due to invalid characters. Valid characters \
                       include all alpha-numerics and dashes.";
        let absent = |line, id, of| {
            format!(
                "a.hcl:{line}: check {id:?}: no file defines service {of:?}; it must be registered \
                 through the API"
            )
        };
        let check = |id, of| {
            format!("check {{ id = {id:?} name = \"c\" ttl = \"9s\" service_id = {of:?} }}")
        };
        let node = |name: &str, rest: &str| format!("node_name = {name:?}\n{rest}");
        for (text, expected) in [
            (node("n", &check("c", "zz")), vec![absent(3, "c", "zz")]),
            (node("n", &check("c", "")), vec![]),
            (node("n", &format!("{}\nservice {{ name = \"web\" }}", check("c", "WEB"))), vec![]),
            (
                node("n", &format!("{}\n{}", check("c", "zz"), check("d", "yy"))),
                vec![absent(3, "c", "zz"), absent(4, "d", "yy")],
            ),
            (node("a.b", ""), vec![format!("Node name \"a.b\" {invalid}")]),
            (
                node("n", "service { name = \"a_b\" tags = [\"v1\", \"v.2\"] }"),
                vec![
                    format!("a.hcl:3: Service name \"a_b\" {invalid}"),
                    format!("a.hcl:3: Service tag \"v.2\" {invalid}"),
                ],
            ),
        ] {
            assert_eq!(checked(&text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn checks_of_unknown_services_are_rejected_with_their_lines() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.hcl");
        let check = |id, of| {
            format!("check {{ id = {id:?} name = \"c\" ttl = \"9s\" service_id = {of:?} }}\n")
        };
        let text = [check("a", "xx"), check("b", "there"), check("c", "zz")].concat();
        std::fs::write(&file, text).unwrap();
        let loaded = inputs(&[&file]).load().unwrap();
        let there = [Instance { id: "there".into(), ..Instance::default() }];
        let error = loaded.refused(RegisterError::UnknownInstance("xx".to_owned()), &there);
        let shown = file.display().to_string();
        assert_eq!(
            error.to_string().replace(&shown, "FILE"),
            "FILE:1: check \"a\": unknown service id \"xx\"\n\
             FILE:3: check \"c\": unknown service id \"zz\""
        );
        let other = loaded.refused(RegisterError::ScriptsDisabled, &there);
        assert_eq!(other.to_string(), RegisterError::ScriptsDisabled.to_string());
    }

    #[test]
    fn the_last_file_decides_whether_protection_is_enabled() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let on = at("on.hcl");
        let off = at("off.hcl");
        std::fs::write(&on, "acl { enabled = true\ndefault_policy = \"deny\" }").unwrap();
        std::fs::write(&off, "acl { enabled = false }").unwrap();
        let acl = |files: &[_]| inputs(files).load().unwrap().config.access.acl;
        assert_eq!([acl(&[&on, &off]), acl(&[&off, &on])], [catalog::Acl::Off, catalog::Acl::DENY]);
    }

    #[test]
    fn mesos_dns_needs_a_domain_and_a_port_of_its_own() {
        integration::install(bundle::ALL);
        for (text, expected) in [
            ("mesos_dns {}", Ok(vec![])),
            (
                "mesos_dns { http_port = 8500 }",
                Err(
                    "a.hcl:3: mesos_dns: http_port=8500: the address and port are already configured for ports.http",
                ),
            ),
            (
                "mesos_dns { http_port = 8300 http_listener = \"127.0.0.9\" }",
                Err(
                    "a.hcl:3: mesos_dns: http_port=8300: the address and port are already configured for ports.server",
                ),
            ),
            ("mesos_dns { http_port = 8500 http_listener = \"127.0.0.9\" }", Ok(vec![])),
            (
                "mesos_dns {}\nmesos_dns { domain = \"Consul\" }",
                Err("a.hcl:4: mesos_dns: domain \"consul\" is the domain of the agent's own names"),
            ),
            (
                "mesos_dns { soa_mname = \"a..b\" }",
                Err(
                    "a.hcl:3: mesos_dns: `a..b` is not a domain name, or too long to name addresses in it",
                ),
            ),
        ] {
            let found = checked(&format!("node_name = \"n\"\n{text}"));
            assert_eq!(found, expected.map_err(str::to_owned), "{text}");
        }
    }

    #[test]
    fn a_changed_file_changes_the_fingerprint() {
        let directory = tempfile::tempdir().unwrap();
        let inputs = inputs(&[directory.path()]);
        let empty = inputs.fingerprint();
        std::fs::write(directory.path().join("a.hcl"), "server = true").unwrap();
        let one = inputs.fingerprint();
        assert_ne!(empty, one);
        assert_eq!(one, inputs.fingerprint());
        let new = directory.path().join("new");
        std::fs::write(&new, "server = true").unwrap();
        std::fs::rename(&new, directory.path().join("a.hcl")).unwrap();
        assert_ne!(one, inputs.fingerprint());
    }
}
