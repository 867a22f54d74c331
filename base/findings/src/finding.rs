//! A finding: its kind, severity, subject, cause and remedy.

use crate::FindingKind;
use std::fmt;

/// Something that is wrong, or may be.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The cause in a few constant words, such as `file cannot be parsed`, by which a source or sink groups its findings.
    /// Other findings have the word of their kind here, and a detail that stands alone.
    pub cause: &'static str,
    /// What was seen and where, as a clause.
    pub detail: String,
    /// The class of the finding, by which programs, alert rules and silences select it.
    pub kind: FindingKind,
    /// How soon an operator must act.
    pub severity: Severity,
    /// What is affected. It is boxed because findings are also returned as errors.
    pub subject: Box<Subject>,
    /// What to do in this case, if that is more precise than the advice of the kind.
    pub remedy: Option<String>,
    /// Whether the detail quotes the output of a command or a template, which may contain secrets (decision 0062).
    pub quotes_output: bool,
    /// Whether the node in the subject has published it. Otherwise it was derived when the list was requested.
    pub is_published: bool,
}

/// How soon an operator must act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Clients are affected, or will be without a further fault.
    Problem,
    /// It may be intended, may end by itself, or leaves time to act.
    Note,
}

/// What a finding is about. A name that does not apply is empty, so the default is the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The name of the service.
    pub service: String,
    /// The name of the node, or the address of a server whose name is not known.
    pub node: String,
    /// The ID of the instance.
    pub instance: String,
    /// The name of the route. It is set only together with the route's service, and hidden with it.
    pub route: String,
    /// The source or sink.
    pub component: Option<Component>,
}

impl Subject {
    /// Removes the service, and the names that would tell it.
    pub fn hide_service(&mut self) {
        self.service.clear();
        self.instance.clear();
        self.route.clear();
    }
}

/// A source or a sink, with its name as `KIND/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Component {
    /// A source, such as `marathon/main`.
    Source(String),
    /// A sink, such as `haproxy/edge`.
    Sink(String),
}

impl FindingKind {
    /// A finding of this kind without a subject. If it is published, its node becomes the subject.
    pub fn finding(self, detail: impl Into<String>) -> Finding {
        Finding {
            cause: self.word(),
            detail: detail.into(),
            kind: self,
            severity: self.severity(),
            subject: Box::default(),
            remedy: None,
            quotes_output: false,
            is_published: false,
        }
    }

    /// A finding of this kind about a node, which the detail names too.
    pub fn about(self, node: &str, detail: String) -> Finding {
        self.finding(detail).about_node(node)
    }
}

impl Finding {
    /// A source or sink cannot do its work.
    pub fn failure(cause: &'static str, detail: String) -> Finding {
        Finding { cause, ..FindingKind::Failing.finding(detail) }
    }

    /// A source or sink cannot use one item of its input, and goes on with the others.
    pub fn bad_input(cause: &'static str, detail: String) -> Finding {
        Finding { cause, ..FindingKind::BadInput.finding(detail) }
    }

    /// A source or sink explains something that also happens in a sound cluster, so nobody is alerted.
    pub fn remark(cause: &'static str, detail: String) -> Finding {
        Finding { cause, ..FindingKind::Remark.finding(detail) }
    }

    /// Replaces the advice of the kind by a more precise clause.
    pub fn with_remedy(self, remedy: impl Into<String>) -> Finding {
        Finding { remedy: Some(remedy.into()), ..self }
    }

    /// Lowers the severity, for something that may be intended or leaves time to act.
    pub fn into_note(self) -> Finding {
        Finding { severity: Severity::Note, ..self }
    }

    /// Lowers the severity if `is_note` is true.
    pub fn note_if(self, is_note: bool) -> Finding {
        if is_note { self.into_note() } else { self }
    }

    /// Raises the severity, for a case in which clients are affected.
    pub fn into_problem(self) -> Finding {
        Finding { severity: Severity::Problem, ..self }
    }

    /// Marks the detail as quoting a command or a template, so that it stays on its node.
    pub fn quoting_output(self) -> Finding {
        Finding { quotes_output: true, ..self }
    }

    /// Names the service that is affected.
    pub fn about_service(mut self, service: &str) -> Finding {
        service.clone_into(&mut self.subject.service);
        self
    }

    /// Names the node that is affected.
    pub fn about_node(mut self, node: &str) -> Finding {
        node.clone_into(&mut self.subject.node);
        self
    }

    /// Names the instance that is affected by its ID.
    pub fn about_instance(mut self, id: &str) -> Finding {
        id.clone_into(&mut self.subject.instance);
        self
    }

    /// Names the route that is affected, or the first of several.
    pub fn about_route(mut self, route: &impl fmt::Display) -> Finding {
        self.subject.route = route.to_string();
        self
    }

    /// Names the source or sink that is affected.
    pub fn about_component(mut self, component: Component) -> Finding {
        self.subject.component = Some(component);
        self
    }

    /// Attributes a published finding to its node, in the subject and at the start of the detail.
    pub fn published_by(self, node: &str) -> Finding {
        let detail = format!("{node}: {}", self.detail);
        Finding { detail, is_published: true, ..self }.about_node(node)
    }

    /// Replaces the detail and the remedy if they need a permission that the reader lacks, besides `operator:read`.
    ///
    /// The details of a source or sink name services and servers, so they need `agent:read`, as in `rutter sources`. The
    /// subject stays, because silences select by it.
    pub fn redact(
        &mut self,
        may_read_agent: impl Fn(&str) -> bool,
        may_read_service: impl Fn(&str) -> bool,
    ) {
        let Subject { service, node, component, .. } = &*self.subject;

        let lacking = if component.is_some() && !node.is_empty() && !may_read_agent(node) {
            "agent:read"
        } else if !service.is_empty() && !may_read_service(service) {
            "service:read"
        } else {
            return;
        };

        let subject = component.as_ref().map_or("a service".to_owned(), Component::to_string);
        let place = if node.is_empty() { String::new() } else { format!("{node}: ") };
        self.detail = format!("{place}{subject} has a finding of the kind {}", self.kind.word());
        self.remedy = Some(format!("read the details with a token that has {lacking}"));
    }

    /// What an operator does about it, as a clause.
    pub fn remedy(&self) -> &str {
        self.remedy.as_deref().unwrap_or(self.kind.advice())
    }

    /// The detail as it may be listed, or sent to another node.
    pub fn public_detail(&self) -> &str {
        if self.quotes_output { "the output stays on that node" } else { &self.detail }
    }
}

impl Severity {
    /// Its word for programs.
    pub fn word(self) -> &'static str {
        match self {
            Severity::Problem => "problem",
            Severity::Note => "note",
        }
    }
}

impl Component {
    /// `source` or `sink`.
    pub fn word(&self) -> &'static str {
        match self {
            Component::Source(_) => "source",
            Component::Sink(_) => "sink",
        }
    }

    /// Its name as `KIND/NAME`.
    pub fn name(&self) -> &str {
        let (Component::Source(name) | Component::Sink(name)) = self;
        name
    }
}

impl fmt::Display for Component {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the {} {}", self.word(), self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_need_the_permission_for_their_agent_and_their_service() {
        let plain = FindingKind::BadInput.about("n1", "secret".to_owned()).with_remedy("secret");
        let of_sink = plain.clone().about_component(Component::Sink("vip/a".to_owned()));
        let of_service = of_sink.clone().about_service("web");

        for (finding, readable, is_shown) in [
            (&plain, "", true),
            (&of_sink, "web", false),
            (&of_sink, "n1", true),
            (&of_service, "n1", false),
            (&of_service, "n1 web", true),
        ] {
            let mut seen = finding.clone();
            seen.redact(|node| readable.contains(node), |service| readable.contains(service));

            assert_eq!(format!("{seen:?}").contains("secret"), is_shown, "{readable}: {seen:?}");
        }
    }
}
