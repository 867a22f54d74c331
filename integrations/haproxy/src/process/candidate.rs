//! A configuration as it would be written, and the apps that its lines belong to.

use super::Omissions;
use super::bind_lines::{BindLine, Obstacle, Omitted, Unusable, bind_lines, without};
use super::certificates;
use super::culprits::Fault;
use super::renewal::Loaded;
use super::validate::Rejection;
use crate::configuration::{Configuration, DESCRIPTION, INDEX_VARIABLE};
use crate::renaming::{self, Naming};
use crate::settings::DEFAULT_CERTIFICATE;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::Shortage;
use marathon_lb::templates::section;
use model::Text;
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};

/// The longest line that is quoted in a diagnostic, in bytes.
const MAX_LINE: usize = 200;

/// The texts of the configuration file and of its maps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Files {
    /// The text of the configuration.
    pub text: String,
    /// The texts of the maps, by the names of their files.
    pub maps: BTreeMap<String, String>,
}

impl Files {
    /// Whether they differ at most in [`Configuration::index`], which is not worth a write.
    pub fn has_content_of(&self, other: &Files) -> bool {
        let has_no_index = |line: &&str| !line.contains(INDEX_VARIABLE);

        self.maps == other.maps
            && self.text.lines().filter(has_no_index).eq(other.text.lines().filter(has_no_index))
    }

    /// Whether both have the same [`Configuration::structure`] in their description.
    pub fn has_structure_of(&self, other: &Files) -> bool {
        let is_description = |line: &&str| line.starts_with(DESCRIPTION);

        self.text.lines().find(is_description) == other.text.lines().find(is_description)
    }
}

/// A configuration as it would be written.
#[derive(Debug, Default)]
pub struct Candidate {
    /// As it was built.
    pub configuration: Configuration,
    /// Without what HAProxy cannot use now.
    pub files: Files,
    /// What that is.
    pub unusable: Unusable,
    /// All certificates that the configuration names.
    pub certificates: BTreeSet<String>,
    /// Their versions before HAProxy read them.
    pub versions: Loaded,
    /// The lines that are left out.
    omitted: Vec<Omitted>,
    /// See [`Omissions::troubled`].
    troubled: BTreeSet<String>,
}

impl Candidate {
    /// Writes the configuration with the names that HAProxy accepts, and leaves out what it cannot use.
    pub fn new(
        configuration: Configuration,
        naming: Naming,
        find: impl FnOnce(&[BindLine]) -> Unusable,
    ) -> Candidate {
        let text = renaming::apply(configuration.text(), naming);
        let binds = bind_lines(&text);
        let unusable = find(&binds);
        let certificates =
            binds.iter().flat_map(BindLine::certificates).map(str::to_owned).collect();

        let is_bad = |path: &str| unusable.certificates.contains_key(path);
        let with_bad_certificate = binds.iter().filter(|bind| bind.certificates().any(is_bad));
        let mut troubled: BTreeSet<String> =
            with_bad_certificate.map(|bind| bind.address().to_owned()).collect();

        let (text, omitted) = without(text, binds, &unusable);
        troubled.extend(omitted.iter().map(|omitted| omitted.address.clone()));

        Candidate {
            files: Files { text, maps: configuration.map_texts() },
            unusable,
            certificates,
            versions: Loaded::default(),
            omitted,
            troubled,
            configuration,
        }
    }

    /// Whether a file opens the same ports in the same way.
    pub fn has_binds_of(&self, text: &str) -> bool {
        bind_lines(&self.files.text)
            .iter()
            .map(BindLine::words)
            .eq(bind_lines(text).iter().map(BindLine::words))
    }

    pub fn omissions(&self) -> Omissions {
        let closed = self.omitted.iter().map(|omitted| omitted.address.clone()).collect();

        let mut blocked = BTreeMap::new();
        for Omitted { address, reason, .. } in &self.omitted {
            if let Obstacle::Port(reason) = reason {
                blocked.insert(address.clone(), reason.clone());
            }
        }

        Omissions {
            closed,
            blocked,
            troubled: self.troubled.clone(),
            diagnostics: self.diagnostics(),
        }
    }

    /// What is missing in the files, and why.
    pub fn diagnostics(&self) -> Vec<EdgeDiagnostic> {
        let apps: BTreeMap<&str, &Text> = self
            .configuration
            .binds
            .iter()
            .filter_map(|bind| Some((bind.address.as_str(), bind.app.as_ref()?)))
            .collect();

        let omitted = self.omitted.iter().map(|Omitted { address, reason, .. }| {
            let app = apps.get(address.as_str());
            let cause = "port not opened";
            let message = format_args!("port {address}: {reason}");
            let diagnostic = match app {
                Some(app) => EdgeDiagnostic::of_app(app, cause, message),
                None => Finding::failure(cause, format!("shared {message}")).into(),
            };

            let lacks_default = match reason {
                Obstacle::Certificates(paths) => {
                    paths.iter().any(|path| path == DEFAULT_CERTIFICATE)
                }
                Obstacle::Port(_) => false,
            };
            let shortage = (app.is_none() && lacks_default).then_some(Shortage::HttpsPort);
            diagnostic.with_shortage(shortage)
        });

        let certificates = self.unusable.certificates.iter().map(|(path, bad)| {
            let result = match bad.copy {
                Some(_) => "a copy of its last good version is in use",
                None if self.unusable.stand_ins.is_empty() => "it is left out",
                None => "it is left out, and each port keeps the certificates that it had",
            };
            let detail = format!("{path}: {}; {result}", bad.reason);

            let lacks_default = path == DEFAULT_CERTIFICATE && bad.is_missing();
            let shortage = lacks_default.then_some(Shortage::Certificate);
            let diagnostic = Finding::failure(certificates::CAUSE, detail);
            EdgeDiagnostic::from(diagnostic).with_shortage(shortage)
        });

        omitted.chain(certificates).collect()
    }

    /// The apps by the names of their backends.
    fn backends(&self) -> BTreeMap<&str, &Text> {
        let backends = self.configuration.backends();
        backends.map(|backend| (backend.name.as_str(), &backend.app)).collect()
    }

    /// Finds the apps whose lines HAProxy rejects.
    pub fn fault(&self, rejection: &Rejection) -> Fault {
        let backends = self.backends();
        let lines: Vec<&str> = self.files.text.lines().collect();
        let mut apps: BTreeMap<Text, String> = BTreeMap::new();
        let of_lines = rejection.lines.iter().filter_map(|(number, message)| {
            let at = number.checked_sub(1)?;
            Some((app_of_line(&lines, at, &backends)?, with_line(message, lines.get(at)?)))
        });
        // Such as `Proxy 'shop_web_10110': …`.
        let of_others = rejection.others.iter().filter_map(|message| {
            Some((
                *message.split('\'').skip(1).step_by(2).find_map(|name| backends.get(name))?,
                message.clone(),
            ))
        });
        for (app, message) in of_lines.chain(of_others) {
            apps.entry(app.clone()).or_insert(message);
        }

        let named = rejection.lines.keys().filter_map(|number| lines.get(number.checked_sub(1)?));
        Fault { apps, text: rejection.text(), lines: Vec::from_iter(named.copied()).join("\n") }
    }

    /// Why the files must not be loaded although HAProxy would accept them. `loaded` are the lines that it runs with.
    ///
    /// A port that is left out costs only itself, unless it was to take the place of a port that works. And a vacant route
    /// is not worth a finding, so it is given up with the first trouble.
    pub fn harm(&self, loaded: &[BindLine]) -> Option<Fault> {
        let open = if self.omitted.is_empty() { Vec::new() } else { bind_lines(&self.files.text) };
        let closes_working_port = |omitted: &Omitted| {
            if self.costs_only_itself(omitted, &open) {
                return false;
            }

            // A template can give a shared frontend another name.
            let is_shared = self
                .configuration
                .binds
                .iter()
                .any(|it| it.app.is_none() && it.address == omitted.address);
            let is_predecessor = |line: &&BindLine| {
                line.section == omitted.section || (is_shared && line.address() == omitted.address)
            };

            let before = loaded.iter().filter(is_predecessor);
            let mut lost = before.filter(|line| !open.iter().any(|new| new.has_place_of(line)));

            // A port that another process has taken meanwhile is closed already.
            if matches!(omitted.reason, Obstacle::Port(_)) {
                return lost.any(|line| line.address() != omitted.address);
            }

            // A port that only delivered certificates have opened closes with the last one.
            lost.any(|line| !line.has_only_delivered())
        };

        if let Some(Omitted { address, reason, .. }) =
            self.omitted.iter().find(|it| closes_working_port(it))
        {
            let text = format!("port {address}: {reason}");
            return Some(Fault { text, lines: format!("bind {address}"), ..Fault::default() });
        }

        let text = "a vacant route cannot open its port as it is".to_owned();
        self.configuration
            .has_vacant_port(&self.troubled)
            .then(|| Fault { text, ..Fault::default() })
    }

    /// Whether a blocked port must not hold up a file, even if it moves from another address.
    fn costs_only_itself(&self, omitted: &Omitted, open: &[BindLine]) -> bool {
        // It is only the IPv6 counterpart of a line that opens.
        let is_counterpart = omitted.address.starts_with("[::")
            && open.iter().any(|line| line.section == omitted.section);

        // A route of the catalog has no last good version, so it would hold up all other changes.
        let is_of_route = || {
            let mut own =
                self.configuration.frontends.iter().filter(|it| it.name == omitted.section);
            own.any(|frontend| {
                self.configuration.backends().any(|it| it.is_lane && it.name == frontend.backend)
            })
        };

        matches!(omitted.reason, Obstacle::Port(_)) && (is_counterpart || is_of_route())
    }
}

/// Adds the line to a message about it, which often does not name the value that is wrong.
fn with_line(message: &str, line: &str) -> String {
    let line = line.trim();
    // The lines of users have their passwords.
    if line.len() > MAX_LINE || line.starts_with("user") {
        return message.to_owned();
    }
    format!("{message} in the line: {line}")
}

/// The app of a line: that of its section, or in a shared section that of the next backend that is named.
fn app_of_line<'a>(
    lines: &[&str],
    at: usize,
    backends: &BTreeMap<&str, &'a Text>,
) -> Option<&'a Text> {
    let name = lines.get(..=at)?.iter().rev().find_map(|line| section_name(line))?;
    let name = name.strip_prefix("user_").unwrap_or(name);
    if let Some(app) = backends.get(name).or(backends.get(renaming::original(name))) {
        return Some(app);
    }
    let rest = lines[at + 1..].iter().take_while(|line| section_name(line).is_none());
    let mut words =
        lines[at..=at].iter().chain(rest).flat_map(|line| line.split_ascii_whitespace());
    words.find_map(|word| backends.get(word).copied())
}

/// The name of the section that begins with the line; empty if it has none.
fn section_name(line: &str) -> Option<&str> {
    section(line).map(|_| line.split_ascii_whitespace().nth(1).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::certificates::BadCertificate;

    #[test]
    fn a_port_is_a_shortage_only_if_it_lacks_the_default_certificate() {
        let without = |path: &str| Obstacle::Certificates(vec![path.to_owned()]);

        for (reason, expected) in [
            (without(DEFAULT_CERTIFICATE), Some(Shortage::HttpsPort)),
            (without("/a.pem"), None),
            (Obstacle::Port("it is in use".to_owned()), None),
        ] {
            let omitted =
                vec![Omitted { section: String::new(), address: "*:443".to_owned(), reason }];
            let candidate = Candidate { omitted, ..Candidate::default() };
            assert_eq!(candidate.diagnostics()[0].shortage, expected, "{candidate:?}");
        }
    }

    #[test]
    fn a_certificate_is_a_shortage_only_if_it_is_the_default_and_missing() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let existing = file.path().to_str().unwrap();
        let invalid = BadCertificate::new(existing, "it has no key");
        let missing = BadCertificate::new(&format!("{existing}.missing"), "");

        for (path, bad, expected) in [
            (DEFAULT_CERTIFICATE, missing.clone(), Some(Shortage::Certificate)),
            (DEFAULT_CERTIFICATE, invalid, None),
            ("/a.pem", missing, None),
        ] {
            let mut candidate = Candidate::default();
            candidate.unusable.certificates.insert(path.to_owned(), bad);
            assert_eq!(candidate.diagnostics()[0].shortage, expected, "{candidate:?}");
        }
    }
}
