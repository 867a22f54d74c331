//! The format of reads of ACL objects and config entries.
//!
//! It is that of other reads, except for two kinds of bodies. `Absent` has a text and an index, so that a client can
//! wait for an object to be created. `Raw` is JSON that is never shared with other tokens, even if they have the same
//! permissions.

use super::blocking::ReadKind;
use rutter_core::{CatalogAccess, CatalogReader};
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::{Body, ReadFormat, ReadOptions, ReadOutput};

/// The format for one family of endpoints.
pub struct ObjectFormat {
    /// Rejects a request before its options are parsed.
    pub admit: fn(&Call) -> Result<(), Problem>,
    /// The text for an object that does not exist.
    pub absent: fn(&Call) -> String,
    /// The reads whose headers its errors have.
    pub errors: ReadKind,
}

impl ReadFormat for ObjectFormat {
    fn options(&self, call: &Call) -> Result<ReadOptions, Problem> {
        (self.admit)(call)?;
        ReadKind::Plain.options(call)
    }

    fn access<'c>(&self, call: &'c Call) -> Result<&'c CatalogAccess, Problem> {
        call.requested_datacenter()
    }

    fn ignored(&self) -> &'static [&'static str] {
        ReadKind::Plain.ignored()
    }

    fn found(
        &self,
        call: &Call,
        options: &ReadOptions,
        found: ReadOutput,
        reader: &dyn CatalogReader,
    ) -> Answer {
        // Unlike `Plain`, it has an index for what is absent.
        let with = |body| ReadKind::Kv.found(call, options, ReadOutput { body, ..found }, reader);
        match found.body {
            Body::Absent => {
                Answer { content: Content::Text((self.absent)(call).into()), ..with(Body::Absent) }
            }
            Body::Raw(json) => with(Body::Json(json)),
            body => with(body),
        }
    }

    fn failed(&self, call: &Call, options: &ReadOptions, problem: &Problem) -> Answer {
        self.errors.failed(call, options, problem)
    }
}
