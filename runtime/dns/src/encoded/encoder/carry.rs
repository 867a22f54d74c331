//! Decides which encoded parts outlive new settings or permissions. The others are encoded again when they are queried.

use super::Encoder;
use crate::config::Config;
use crate::encoded::view::{CONSUL, EncodedView};
use crate::naming::consul::longest_domain;
use catalog::Authorizer;

/// Whether the settings that concern the rows of all schemes, and the facts of nodes, are the same.
fn have_same_rows(old: &Config, new: &Config) -> bool {
    old.only_passing == new.only_passing
        && old.is_translated == new.is_translated
        && longest_domain(old) == longest_domain(new)
}

impl EncodedView {
    /// Whether other permissions show the same rows. Editing a policy mostly changes nothing for DNS.
    pub(super) fn shows_the_same_to(&self, permissions: &Authorizer) -> bool {
        self.permissions == *permissions || !self.may_hide && permissions.reads_registry()
    }
}

impl Encoder {
    /// The encoded view with this encoder's settings, with all parts of `before` that they do not affect.
    pub fn take_over(&self, previous: &Encoder, before: &EncodedView) -> EncodedView {
        let mut encoded = self.empty(&before.view);
        if !before.shows_the_same_to(&encoded.permissions)
            || !have_same_rows(&previous.config, &self.config)
        {
            return encoded;
        }

        encoded.adopt_nodes(before);
        encoded.addresses.clone_from(&before.addresses);

        for (number, (new, old)) in self.schemes.iter().zip(&previous.schemes).enumerate() {
            if !new.has_same_rows_as(&**old) {
                continue;
            }

            encoded.rows[number].clone_from(&before.rows[number]);
            if number == CONSUL {
                encoded.queries.clone_from(&before.queries);
            }
        }
        encoded
    }
}
