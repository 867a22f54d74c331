//! Something that needs an operator's attention.

use crate::{ConditionKind, Urgency};

/// Something that is wrong, or may be.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The cause in a few constant words, by which lists are grouped, such as `file cannot be parsed`.
    pub cause: &'static str,
    /// What was seen and where, such as `web.hcl:3: …`.
    pub detail: String,
    /// The class of the finding, by which programs and alert rules select it.
    pub kind: ConditionKind,
    /// How soon an operator must act.
    pub severity: Urgency,
    /// What is affected. It is boxed because findings are also returned as errors.
    pub subject: Box<Subject>,
    /// What to do in this case, if that is more precise than the advice of the kind.
    pub remedy: Option<String>,
}

/// What a finding is about. A name that does not apply is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The name of the service.
    pub service: String,
}

impl Finding {
    /// A source or sink cannot do its work.
    pub fn failure(cause: &'static str, detail: String) -> Finding {
        let kind = ConditionKind::Failing;
        Finding {
            cause,
            detail,
            kind,
            severity: kind.urgency(),
            subject: Box::default(),
            remedy: None,
        }
    }

    /// A source or sink cannot use one item of its input, and goes on with the others.
    pub fn bad_input(cause: &'static str, detail: String) -> Finding {
        Finding::failure(cause, detail).into_note()
    }

    /// Replaces the advice of the kind by a more precise clause.
    pub fn with_remedy(self, remedy: impl Into<String>) -> Finding {
        Finding { remedy: Some(remedy.into()), ..self }
    }

    /// Lowers the severity, for something that may be intended or leaves time to act.
    pub fn into_note(self) -> Finding {
        Finding { severity: Urgency::Note, ..self }
    }

    /// Names the service that is affected.
    pub fn about_service(mut self, service: &str) -> Finding {
        service.clone_into(&mut self.subject.service);
        self
    }
}
