//! The names of labels for HAProxy, which sources keep and the sink reads.

/// What the name of each label for HAProxy begins with.
pub const HAPROXY_PREFIX: &str = "HAPROXY_";

/// Whether a name is that of a label for HAProxy, in any case.
pub fn is_haproxy_label(name: &str) -> bool {
    name.get(..HAPROXY_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(HAPROXY_PREFIX))
}
