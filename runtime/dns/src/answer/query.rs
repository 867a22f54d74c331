//! Prepared queries. The slow path executes them, and they are answered like a service.

use super::{Answer, Detour, Reply};
use crate::encoded::{CONSUL, QUERY_KEY};
use dnswire::rcode;
use rutter_core::Absence;

impl Answer<'_, '_, '_> {
    /// Answers for the prepared query with this name or id.
    #[cold]
    #[inline(never)]
    pub(super) fn query<'k>(
        mut self,
        name: &'k [u8],
        datacenter: Option<&[u8]>,
    ) -> Result<Reply, Detour<'k>> {
        if !self.is_here(datacenter)? {
            return Ok(self.no_such_name(Absence::NoSuchDatacenter));
        }
        let Some(query) = &self.context.encoded.query else {
            return Err(Detour::Query(name.into()));
        };
        self.edns = query.edns.as_ref().or(self.edns);
        match query.absence {
            None => self.service(CONSUL, QUERY_KEY.as_bytes(), &[]),
            Some(why @ Absence::OnlyBelow) => Ok(self.no_data(why)),
            Some(why @ Absence::UnusableTemplate) => Ok(self.nothing(rcode::SERVFAIL, why)),
            Some(why) => Ok(self.no_such_name(why)),
        }
    }
}
