//! Diagnostics that record which app they are about, so that the explanation of an instance can list those of its app.

use model::Text;
use rutter_core::Finding;
use std::fmt::Display;
use std::ops::Deref;

/// Something that the default settings need, and that many machines lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    /// The limit of open files is too low for `maxconn`.
    OpenFiles,
    /// The default certificate does not exist.
    Certificate,
    /// A shared port is not opened, because the default certificate cannot be used.
    HttpsPort,
}

/// A [`Finding`] that may be about one app. It sorts by cause and detail first, as a `Finding` does.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct EdgeDiagnostic {
    /// Its detail begins with the name of the app, if there is one.
    finding: Finding,
    about: Option<About>,
    /// Set if the diagnostic only says that this machine lacks something that the default settings need.
    pub shortage: Option<Shortage>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct About {
    app: Text,
    /// The byte offset in the detail at which the message follows the app's name.
    message_start: usize,
}

impl EdgeDiagnostic {
    /// A diagnostic with the detail `app ID: MESSAGE`. Special characters in the id are escaped.
    pub fn of_app(app: &Text, cause: &'static str, message: impl Display) -> EdgeDiagnostic {
        EdgeDiagnostic::about(app, Finding::bad_input(cause, message.to_string()))
    }

    /// The finding with `app ID: ` before its detail.
    pub fn about(app: &Text, mut finding: Finding) -> EdgeDiagnostic {
        let prefix = format!("app {}: ", app.escape_debug());
        let about = About { app: app.clone(), message_start: prefix.len() };

        finding.detail.insert_str(0, &prefix);
        EdgeDiagnostic { finding, about: Some(about), shortage: None }
    }

    /// Names the service of the app, under which `rutter why` shows the diagnostic. An app's path names none.
    pub fn about_service(self, service: &str) -> EdgeDiagnostic {
        if service.starts_with('/') {
            return self;
        }

        EdgeDiagnostic { finding: self.finding.about_service(service), ..self }
    }

    /// Sets [`EdgeDiagnostic::shortage`].
    pub fn with_shortage(self, shortage: Option<Shortage>) -> EdgeDiagnostic {
        EdgeDiagnostic { shortage, ..self }
    }

    /// The message without the app's name, if the diagnostic is about this app.
    pub fn message_for(&self, app: &Text) -> Option<&str> {
        let about = self.about.as_ref().filter(|about| about.app == *app)?;
        self.detail.get(about.message_start..)
    }
}

/// The result is about no app.
impl From<Finding> for EdgeDiagnostic {
    fn from(finding: Finding) -> EdgeDiagnostic {
        EdgeDiagnostic { finding, about: None, shortage: None }
    }
}

impl From<EdgeDiagnostic> for Finding {
    fn from(diagnostic: EdgeDiagnostic) -> Finding {
        match diagnostic.about {
            // The id of a Marathon app is a path. Any other id is the name of a service.
            Some(About { app, .. }) if !app.starts_with('/') => {
                diagnostic.finding.about_service(&app)
            }
            _ => diagnostic.finding,
        }
    }
}

impl Deref for EdgeDiagnostic {
    type Target = Finding;

    fn deref(&self) -> &Finding {
        &self.finding
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_found_by_its_app_and_not_by_its_text() {
        let app = Text::new("a: b");
        let diagnostic = EdgeDiagnostic::of_app(&app, "cause", "wrong");
        assert_eq!(diagnostic.detail, "app a: b: wrong");
        assert_eq!(diagnostic.message_for(&app), Some("wrong"));
        assert_eq!(diagnostic.message_for(&Text::new("a")), None);

        let only_text = EdgeDiagnostic::from(Finding::from(diagnostic));
        assert_eq!(only_text.message_for(&app), None);
    }

    #[test]
    fn a_finding_about_a_service_has_it_as_its_subject() {
        for (app, service) in [("web", "web"), ("/shop/web", "")] {
            let diagnostic = EdgeDiagnostic::of_app(&Text::new(app), "cause", "wrong");
            assert_eq!(Finding::from(diagnostic).subject.service, service);
        }
    }
}
