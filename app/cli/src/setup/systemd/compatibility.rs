//! Keeps the promises of the service on an older systemd, such as version 239 of RHEL 8, which ignores newer settings.
//!
//! A drop-in replaces those settings, so the unit itself is the same everywhere.

use super::{DROP_INS, install_file, reload_units, run};
use crate::output;
use anyhow::Context;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

const DROP_IN: &str = "/etc/systemd/system/rutter.service.d/00-old-systemd.conf";
const DROP_IN_TEXT: &str = include_str!("../../../../../packaging/systemd/old-systemd.conf");

/// The first version that knows all settings of the unit.
const COMPLETE: u32 = 244;

/// The first version with the group `@system-service`. An older version allows the service almost no system call.
const OLDEST: u32 = 239;

/// The version in the output of `--version`, which all programs of systemd begin with `systemd 239 (239-78.el8)`.
pub fn version(banner: &str) -> Option<u32> {
    let word = banner.strip_prefix("systemd ")?;
    word.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

/// Installs the drop-in if this machine's systemd needs it, and warns of what the drop-in cannot make up for.
pub fn adapt() -> anyhow::Result<()> {
    let banner = run("systemctl", &["--version"]).unwrap_or_default();
    let Some(version) = version(&banner) else { return Ok(()) };
    if version >= COMPLETE {
        // The distribution may have been upgraded.
        return remove();
    }

    if fs::read_to_string(DROP_IN).ok().as_deref() != Some(DROP_IN_TEXT) {
        let created = DirBuilder::new().recursive(true).mode(0o755).create(DROP_INS);
        created.with_context(|| format!("cannot create {DROP_INS}"))?;
        install_file(DROP_IN, DROP_IN_TEXT.as_bytes(), 0o644)?;
        reload_units()?;
    }

    output::eprint(&format!("Warning: {}", warning(version)));
    Ok(())
}

fn warning(version: u32) -> String {
    if version < OLDEST {
        return format!(
            "systemd {version} is too old for the service, which needs version {OLDEST}. The service may not start, and \
             lacks parts of its sandbox. Upgrade the system, or run `rutter reset` and rerun the command with -dir."
        );
    }

    // systemd skips ExecStop in these two states.
    format!(
        "with systemd {version}, a `systemctl restart rutter` while the agent starts or reloads acts as a stop and a \
         start, which ends the sessions of a client agent. Prefer `rutter restart`, which always keeps them."
    )
}

/// Undoes [`adapt`].
pub fn remove() -> anyhow::Result<()> {
    if !Path::new(DROP_IN).exists() {
        return Ok(());
    }

    fs::remove_file(DROP_IN).with_context(|| format!("cannot remove {DROP_IN}"))?;
    // The directory stays if the user has drop-ins too.
    let _ = fs::remove_dir(DROP_INS);

    output::print(&format!("Removed {DROP_IN}."));
    reload_units()
}

#[cfg(test)]
mod tests {
    use super::super::UNIT_TEXT;
    use super::*;

    const APPLICATION_UNIT: &str =
        include_str!("../../../../../packaging/systemd/rutter-run@.service");

    /// Each of these is in `src/core/load-fragment-gperf.gperf.m4` of RHEL 8's systemd 239.
    const KNOWN_TO_OLDEST: &str = "After AmbientCapabilities CapabilityBoundingSet Description Documentation \
        Environment EnvironmentFile ExecReload ExecStart ExecStop FileDescriptorStoreMax Group InaccessiblePaths KillMode \
        LockPersonality NoNewPrivileges PrivateTmp ProtectControlGroups ProtectHome ProtectKernelModules \
        ProtectKernelTunables ProtectSystem ReadOnlyPaths Restart RestartForceExitStatus RestartSec \
        RestrictAddressFamilies RestrictNamespaces RestrictRealtime RestrictSUIDSGID RuntimeDirectory \
        RuntimeDirectoryMode RuntimeDirectoryPreserve StartLimitIntervalSec StateDirectory StateDirectoryMode \
        SuccessExitStatus SystemCallArchitectures SystemCallErrorNumber SystemCallFilter Type User WantedBy Wants";

    #[test]
    fn each_setting_that_the_oldest_systemd_ignores_is_made_up_for() {
        let units = [UNIT_TEXT, APPLICATION_UNIT, DROP_IN_TEXT].concat();
        let settings = units.lines().filter(|line| line.starts_with(char::is_alphabetic));

        let mut ignored = Vec::from_iter(settings);
        ignored.retain(|line| {
            let key = line.split('=').next().unwrap();
            !KNOWN_TO_OLDEST.split_whitespace().any(|known| known == key)
        });

        // Before OOMPolicy existed, a service always continued. The drop-in replaces the other settings.
        let handled = [
            "RestartKillSignal=40",
            "OOMPolicy=continue",
            "ProtectHostname=yes",
            "ProtectKernelLogs=yes",
        ];
        assert_eq!(ignored, handled);
    }

    #[test]
    fn the_version_is_read_from_the_banners_of_distributions() {
        for (banner, expected) in [
            ("systemd 219\n+PAM +AUDIT", Some(219)),
            ("systemd 239 (239-78.el8)\n+PAM", Some(239)),
            ("systemd 256~rc3 (256~rc3-7)", Some(256)),
            ("systemctl.py 1.5", None),
        ] {
            assert_eq!(version(banner), expected, "{banner}");
        }
    }
}
