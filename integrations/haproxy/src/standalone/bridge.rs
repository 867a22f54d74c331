//! The bridge's configuration, in which each proxy counts as an app that HAProxy can refuse.

use super::installation::Installation;
use crate::configuration::{Backend, Configuration, Section};
use crate::process::culprits::{Apps, Subject};
use marathon_lb::commands::bridge::proxies::header;
use marathon_lb::commands::{Destination, Outcome, UpdateError};
use model::Text;
use rutter_core::Finding;

/// Installs the sections that HAProxy accepts, and returns why others are left out.
pub fn install(
    sections: &str,
    destination: Destination,
) -> Result<(Outcome, Vec<Finding>), UpdateError> {
    let sections = sections.split("\nlisten ").skip(1).collect();
    let mut proxies = Proxies { sections, diagnostics: Vec::new() };
    Ok((Installation::new(destination).deploy(&mut proxies)?, proxies.diagnostics))
}

/// The sections, each from its name on.
struct Proxies<'t> {
    sections: Vec<&'t str>,
    diagnostics: Vec<Finding>,
}

impl Subject for Proxies<'_> {
    fn newest(&mut self) -> Configuration {
        self.without(&Apps::new())
    }

    fn without(&self, apps: &Apps) -> Configuration {
        let own = self.sections.iter().filter_map(|text| {
            let name = text.lines().next().filter(|name| !apps.contains(*name))?;
            let backend = Backend { name: name.into(), app: name.into(), ..Backend::default() };
            Some(Section { text: format!("\nlisten {text}"), backend: Some(backend) })
        });
        let sections = [Section { text: header(), backend: None }]
            .into_iter()
            .chain(own)
            .map(Into::into)
            .collect();
        Configuration { has_whole_head: true, sections, ..Configuration::default() }
    }

    fn refuse(&mut self, app: &Text, reason: &str) {
        self.sections.retain(|text| text.lines().next() != Some(app));
        self.diagnostics.push(Finding::bad_input("app is refused", format!("{app}: {reason}")));
    }
}
