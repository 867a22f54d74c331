//! The permissions for reads of rows, as sinks and templates make them.
//!
//! Consul's HTTP API answers most reads that a token may not make with an empty list. A sink must not take that list for
//! the truth, so it asks here first. The rules alone decide, never the rows: the verdict then reveals nothing about hidden
//! rows, and is the same on a client agent, which does not have them. Decision 0092.

use super::{Access, Lack, Resource};
use crate::{Authorizer, Interest, View};

impl Authorizer {
    /// The missing permission for which `/v1/kv` would refuse this read. Other endpoints filter their result instead.
    pub fn refusal_of(&self, interest: &Interest) -> Option<Lack> {
        match interest {
            Interest::Key(row) => self.lacks_read(Resource::Key, &row.key.to_string()),
            Interest::Kv(prefix) => {
                let name = prefix.key.to_string();
                if self.key_list(&name) {
                    return None;
                }

                Some(Lack { resource: Resource::Key, access: Access::List, name })
            }
            _ => None,
        }
    }

    /// The missing permission for which this read is denied: it is refused, or its result is empty whatever the catalog
    /// has. A token that may read some of the rows is not denied.
    pub fn lacks_for(&self, interest: &Interest) -> Option<Lack> {
        if let Some(refusal) = self.refusal_of(interest) {
            return Some(refusal);
        }

        match interest {
            Interest::Kv(prefix) => {
                let name = prefix.key.to_string();
                if self.reads_any_key_below(&name) {
                    return None;
                }

                Some(missing_read(Resource::Key, &name))
            }
            Interest::Service(key) => self
                .lacks_read(Resource::Service, key.service.as_str())
                .or_else(|| self.lacks_any_read(Resource::Node)),
            Interest::Node(key) => self.lacks_read(Resource::Node, key.node.as_str()),
            Interest::Nodes(_) => self.lacks_any_read(Resource::Node),
            Interest::ServiceNames(_) => self.lacks_any_read(Resource::Service),
            Interest::Services(_) | Interest::Registry(_) => self
                .lacks_any_read(Resource::Service)
                .or_else(|| self.lacks_any_read(Resource::Node)),
            _ => None,
        }
    }

    fn lacks_read(&self, resource: Resource, name: &str) -> Option<Lack> {
        if self.allows(resource, name, Access::Read) {
            return None;
        }

        Some(missing_read(resource, name))
    }

    fn lacks_any_read(&self, resource: Resource) -> Option<Lack> {
        if self.allows_any(resource, Access::Read) {
            return None;
        }

        Some(missing_read(resource, ""))
    }
}

fn missing_read(resource: Resource, name: &str) -> Lack {
    Lack { resource, access: Access::Read, name: name.to_owned() }
}

impl View {
    /// In a view from [`View::visible_to`]: the permissions for which it was filtered.
    pub fn reader_permissions(&self) -> Option<&Authorizer> {
        self.reader.as_deref()
    }

    /// In a view from [`View::visible_to`]: the missing permission for which a read is denied.
    pub fn denial_of(&self, interest: &Interest) -> Option<Lack> {
        self.reader.as_ref()?.lacks_for(interest)
    }

    /// In a view from [`View::visible_to`]: whether a service or a prefix has no rows here, while the token may read only
    /// a part of those that it could have. It may then be hidden instead of absent.
    pub fn may_hide_all_of(&self, interest: &Interest) -> bool {
        let Some(permissions) = &self.reader else { return false };

        match interest {
            Interest::Service(key) => {
                self.state().instances_of_service(key).next().is_none()
                    && !permissions.allows_all(Resource::Node, "", Access::Read)
            }
            Interest::Kv(prefix) => {
                self.kv_below(prefix, None).next().is_none()
                    && !permissions.reads_all_keys_below(&prefix.key.to_string())
            }
            _ => false,
        }
    }
}
