//! HAProxy's opinion of single certificates. It rejects a whole file for one, so none enters the list unchecked, and
//! each rejection is traced to its certificate.

use super::list::Entry;
use super::store::Store;
use crate::process::program::{self, Finished};
use crate::process::reload::Launch;
use crate::process::validate::{LIMIT, Rejection, quote};
use crate::render::protection;
use marathon_lb::templates::lines;
use model::route::Users;
use model::site::Fingerprint;
use os::files::Draft;
use std::collections::BTreeMap;
use std::path::Path;
use tracing::warn;

/// How the directives of `global` begin that decide which keys are acceptable.
const TLS_SETTINGS: [&str; 2] = ["ssl-default-bind-", "ssl-security-level"];

/// HAProxy could not be asked.
#[derive(Debug, thiserror::Error)]
#[error("HAProxy cannot check certificates: {0}")]
pub struct NoVerdict(String);

/// Checks certificates with the TLS settings of the present configuration.
pub struct Checker<'a> {
    launch: &'a Launch,
    settings: String,
}

impl<'a> Checker<'a> {
    pub fn new(launch: &'a Launch) -> Checker<'a> {
        let text = std::fs::read_to_string(&launch.config).unwrap_or_default();

        let mut settings = String::new();
        for line in text.lines() {
            let (directive, _) = lines::first_word(line);
            if TLS_SETTINGS.iter().any(|start| directive.starts_with(start)) {
                settings += &format!("{line}\n");
            }
        }
        Checker { launch, settings }
    }

    /// The entries that HAProxy rejects, each with its message. Blocks.
    pub fn rejected(
        &self,
        entries: &[Entry],
        directory: &Path,
    ) -> Result<BTreeMap<Fingerprint, String>, NoVerdict> {
        let mut rejected = BTreeMap::new();
        let mut suspects = vec![entries];

        while let Some(part) = suspects.pop() {
            if part.is_empty() {
                continue;
            }

            let text: String = part.iter().map(|entry| entry.line(directory)).collect();
            let Some(message) = self.objection(&text)? else { continue };

            if let [entry] = part {
                rejected.insert(entry.fingerprint, message);
            } else {
                let (first, second) = part.split_at(part.len() / 2);
                suspects.extend([first, second]);
            }
        }

        // If HAProxy rejects even an empty list, it has said nothing about the certificates.
        if !rejected.is_empty()
            && let Some(message) = self.objection("")?
        {
            return Err(NoVerdict(message));
        }
        Ok(rejected)
    }

    /// Why HAProxy rejects a `crt-list` with this text; `None` if it accepts it. Blocks.
    pub fn objection(&self, list: &str) -> Result<Option<String>, NoVerdict> {
        let list = self.draft(list)?;
        let finished = self.bind_alone("crt-list", &list.path().to_string_lossy())?;

        match finished.code {
            Some(0) => Ok(None),
            Some(_) => Ok(Some(message(&finished.output))),
            None => Err(NoVerdict("it was ended by a signal".to_owned())),
        }
    }

    /// Why HAProxy rejects a password file; `None` if it accepts it. Its C library decides which hashes it knows. Blocks.
    pub fn objection_to_users(&self, users: &Users) -> Result<Option<String>, NoVerdict> {
        let text =
            format!("frontend alone\n  bind 127.0.0.1:1\n{}", protection::userlist("alone", users));

        // HAProxy's own message could quote a hash.
        match self.check(&text)?.code {
            Some(0) => Ok(None),
            Some(_) => Ok(Some(
                "its C library lacks one of the hashes; try `openssl passwd -6`".to_owned(),
            )),
            None => Err(NoVerdict("it was ended by a signal".to_owned())),
        }
    }

    /// The message about one of the operator's files, if that fails by itself too. Another word of its line may be at
    /// fault, and other ports may have the same file.
    pub fn blame_on_file<'r>(&self, rejection: &'r Rejection, path: &str) -> Option<&'r str> {
        let message = rejection.messages().find(|message| message.contains(path))?;

        (!self.bind_alone("crt", path).is_ok_and(|it| it.code == Some(0))).then_some(message)
    }

    /// Whether HAProxy rejects any frontend that has the name of a backend. Two backends of one name cause the same message.
    pub fn demands_unique_names(&self, rejection: &Rejection) -> bool {
        let text = "frontend same\n  bind 127.0.0.1:1\nbackend same\n";

        rejection.messages().any(|message| message.contains("has the same name as"))
            && self.check(text).is_ok_and(|it| it.code != Some(0))
    }

    fn bind_alone(&self, option: &str, path: &str) -> Result<Finished, NoVerdict> {
        let words = marathon_lb::templates::quote::join([option, path]);

        self.check(&format!(
            "global\n{}frontend alone\n  bind 127.0.0.1:1 ssl strict-sni {words}\n",
            self.settings
        ))
    }

    fn check(&self, text: &str) -> Result<Finished, NoVerdict> {
        let file = self.draft(text)?;
        let arguments = ["-c", "-f", &file.path().to_string_lossy()];

        program::run(&self.launch.program, self.launch.directory(), &arguments, LIMIT)
            .map_err(NoVerdict)
    }

    fn draft(&self, text: &str) -> Result<Draft, NoVerdict> {
        let directory = &self.launch.run_directory;
        let written = Draft::beside(&directory.join("check")).and_then(|it| it.with(text));

        written.map_err(|error| NoVerdict(format!("{}: {error}", directory.display())))
    }

    /// Takes from the list what HAProxy no longer accepts: after its upgrade, or because a file was damaged. Returns whether
    /// there was such a certificate. The next delivery reports or replaces it. Needs the store's lock, and blocks.
    pub fn drop_rejected(&self, store: &Store) -> bool {
        let mut entries = store.entries().unwrap_or_default();
        let rejected = self.rejected(&entries, store.directory()).unwrap_or_default();
        for (fingerprint, reason) in &rejected {
            warn!(%fingerprint, reason, "HAProxy no longer accepts a certificate, which is left out");
        }

        entries.retain(|entry| !rejected.contains_key(&entry.fingerprint));
        !rejected.is_empty() && store.write_entries(&entries).is_ok()
    }
}

/// HAProxy's reason, without the names of our temporary files. Newer versions put it on a line of its own.
fn message(output: &str) -> String {
    let Some((_, rest)) = output.split_once("'crt-list' : ") else {
        let all: Vec<String> = crate::process::validate::messages(output).collect();
        return quote(all.iter().map(String::as_str));
    };

    let line = rest.trim_start().lines().next().unwrap_or_default();
    let reason = match line.strip_prefix("error processing line ") {
        Some(place) => place.split_once("' : ").map_or(line, |(_, reason)| reason),
        None => line,
    };
    quote([reason.trim_end_matches(['.', ' '])])
}
