//! Finds the protection that a restore would remove.
//!
//! The tokens of another cluster come from its snapshot, but whether they are required comes from the configuration of the running servers.

use catalog::Protection;

/// A way in which a restore opens data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exposure {
    /// What is open after the restore, and why.
    pub effect: &'static str,
    remedy: &'static str,
}

const NO_ACLS: Exposure = Exposure {
    effect: "the snapshot was protected by ACLs and this cluster has them disabled, so anyone can read and change \
             the restored data",
    remedy: "First run `rutter operator secure`, or set acl.enabled on the servers",
};
const ALLOWS: Exposure = Exposure {
    effect: "the snapshot's ACLs denied by default and this cluster's allow, so anyone can read and change the \
             restored data",
    remedy: "First run `rutter operator secure`, or set acl.default_policy = \"deny\" on the servers",
};
const LISTS_KEYS: Exposure = Exposure {
    effect: "the snapshot's ACLs required key:list and this cluster's do not, so tokens can list all keys that they \
             may read",
    remedy: "First set acl.enable_key_list_policy on the servers",
};
const NO_TOKENS: Exposure = Exposure {
    effect: "the snapshot is from before ACLs were bootstrapped, so all tokens end and the first caller of \
             `rutter acl bootstrap` gets the management token",
    remedy: "Set acl.tokens.initial_management on the servers, and restore through one of them",
};

impl Exposure {
    /// The worst one. A cluster that `bootstraps_itself` has a management token in its configuration.
    pub fn of(saved: Protection, present: Protection, bootstraps_itself: bool) -> Option<Exposure> {
        let Some(now) = present.settings else { return saved.settings.map(|_| NO_ACLS) };
        match saved.settings {
            _ if !saved.is_bootstrapped && !bootstraps_itself => Some(NO_TOKENS),
            Some(then) if !then.default_allows && now.default_allows => Some(ALLOWS),
            Some(then) if then.checks_key_lists && !now.checks_key_lists => Some(LISTS_KEYS),
            _ => None,
        }
    }

    /// The error for a restore that is not forced.
    pub fn refusal(self) -> String {
        let Exposure { effect, remedy } = self;
        format!(
            "{effect}; nothing changed. {remedy}. To restore nevertheless, use `rutter snapshot restore -force` or \
             /v1/snapshot?force"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::acl::Settings;

    #[test]
    fn only_a_loss_of_protection_is_reported() {
        let with = |default_allows, checks_key_lists| Protection {
            settings: Some(Settings { default_allows, checks_key_lists }),
            is_bootstrapped: true,
        };
        let off = Protection::default();
        let allow = with(true, false);
        let deny = with(false, false);
        for (saved, present, expected) in [
            (off, off, None),
            (deny, deny, None),
            (allow, deny, None),
            (allow, off, Some(NO_ACLS)),
            (deny, allow, Some(ALLOWS)),
            (with(false, true), deny, Some(LISTS_KEYS)),
            (off, deny, Some(NO_TOKENS)),
        ] {
            assert_eq!(Exposure::of(saved, present, false), expected, "{saved:?} {present:?}");
        }
        assert_eq!(Exposure::of(off, deny, true), None);
    }
}
