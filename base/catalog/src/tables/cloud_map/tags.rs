//! Changes the tags of namespaces, zones and services.

use crate::cloud_map::{CloudMapError, TAGS_MAX, Tagged};
use crate::state::Tx;
use model::Text;
use model::cloud_map::{Service, Tags};

impl Tx<'_> {
    pub(super) fn change_tags(
        &mut self,
        of: Tagged,
        id: &Text,
        set: Tags,
        remove: &[Text],
    ) -> Result<(), CloudMapError> {
        if of == Tagged::Service {
            let old = self.need_service(id)?;
            let tags = changed(old.tags.clone(), set, remove)?;
            self.put_service(Service { tags, ..old.claim.clone() }, Some(&old));
            return Ok(());
        }
        let old = self.need_namespace(id)?;
        let mut namespace = old.claim.clone();
        let tags = match (of, &mut namespace.zone) {
            (Tagged::Zone, Some(zone)) => &mut zone.tags,
            (Tagged::Zone, None) => return Err(CloudMapError::NoNamespace(id.clone())),
            _ => &mut namespace.tags,
        };
        *tags = changed(std::mem::take(tags), set, remove)?;
        self.put_namespace(namespace, Some(&old));
        Ok(())
    }
}

/// The tags after some were removed and others set. A tag that is set again keeps its position.
pub(super) fn changed(mut tags: Tags, set: Tags, remove: &[Text]) -> Result<Tags, CloudMapError> {
    tags.retain(|(key, _)| !remove.contains(key));
    for (key, value) in set {
        match tags.iter().position(|(known, _)| *known == key) {
            Some(at) => tags[at].1 = value,
            None if tags.len() < TAGS_MAX => tags.push((key, value)),
            None => return Err(CloudMapError::TooManyTags),
        }
    }
    Ok(tags)
}
