//! The names of labels for HAProxy and the other sinks, which sources keep and the sinks read.
//!
//! They are not in the crates of the sinks, because they decide what a source stores in the catalog. That must not depend on
//! the sinks of the node that happens to run the source.

/// What the name of each label for HAProxy begins with.
pub const HAPROXY_PREFIX: &str = "HAPROXY_";

/// Whether a name is that of a label for HAProxy, in any case.
pub fn is_haproxy_label(name: &str) -> bool {
    name.get(..HAPROXY_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(HAPROXY_PREFIX))
}

/// Whether a label of a container is for HAProxy or declares a virtual IP, so that its instance needs it as metadata.
pub fn is_sink_label(name: &str) -> bool {
    is_haproxy_label(name) || crate::vip::is_service_label(name)
}
