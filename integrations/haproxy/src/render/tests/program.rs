//! The real HAProxy, which must accept each file without a warning.

use super::options;
use crate::configuration::Configuration;
use crate::process::tests::edge::installed_naming;
use crate::renaming;
use crate::settings::Options;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CERTIFICATE: &str = concat!(
    include_str!("../../../../../testing/fixtures/tls/server.pem"),
    include_str!("../../../../../testing/fixtures/tls/server_key.pem")
);

/// A directory for the files of a HAProxy.
pub struct Directory(tempfile::TempDir);

impl Directory {
    /// With a certificate.
    pub fn new() -> Directory {
        let directory = Directory(tempfile::tempdir().unwrap());
        fs::write(directory.certificate(), CERTIFICATE).unwrap();
        directory
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn certificate(&self) -> PathBuf {
        self.path().join("cert.pem")
    }

    /// The options of a router whose files are here.
    pub fn options(&self) -> Options {
        Options {
            router: marathon_lb::Options {
                ssl_certs: vec![self.certificate().display().to_string()],
                ..options().router
            },
            directory: self.path().to_owned(),
            socket: self.path().join("socket"),
            ..options()
        }
    }

    /// Writes the files and returns the path of the configuration.
    pub fn write(&self, configuration: &Configuration) -> PathBuf {
        for map in configuration.maps.iter() {
            let lines = map.entries.iter().map(|(key, backend)| format!("{key} {backend}\n"));
            fs::write(self.path().join(&map.name), lines.collect::<String>()).unwrap();
        }
        let path = self.path().join("haproxy.cfg");
        fs::write(&path, configuration.text()).unwrap();
        path
    }

    /// What HAProxy says about the configuration; nothing if all is well.
    pub fn validate(&self, configuration: &Configuration) -> String {
        let mut command = Command::new("haproxy");
        let path = self.write(configuration);
        fs::write(&path, renaming::apply(configuration.text(), installed_naming())).unwrap();

        let output = command.arg("-c").arg("-f").arg(path).output();
        let output = output.expect("haproxy is installed");
        let text = String::from_utf8_lossy(&output.stderr);
        // Newer versions time each password's hash by the clock, and so warn whenever the machine is busy.
        let is_about_load = |line: &str| line.contains("milliseconds to verify");
        let lines =
            text.lines().filter(|line| !line.starts_with("[NOTICE]") && !is_about_load(line));
        let lines: String = lines.map(|line| format!("{line}\n")).collect();
        assert_eq!(output.status.success(), !lines.contains("[ALERT]"), "{text}");
        lines
    }
}
