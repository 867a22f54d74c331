//! Consul's messages for some events. Invoked as `consul`, rutter logs them before its own, because scripts wait for
//! them.

use super::line::Line;

/// rutter's message, the field that it is about, and Consul's lines.
const WORDS: &[(&str, &str, &[&str])] = &[
    ("leadership taken up", "node", &["cluster leadership acquired", "New leader elected: {}"]),
    ("leader elected", "node", &["New leader elected: {}"]),
    ("cluster founded", "servers", &["Attempting bootstrap with nodes: {}"]),
    ("member joined", "node", &["serf: EventMemberJoin: {}"]),
    ("member alive", "node", &["member '{}' joined, marking health alive"]),
    ("member failed", "node", &["member '{}' failed, marking health critical"]),
    ("member left", "node", &["member '{}' left, deregistering"]),
    ("service synced", "service", &["Synced service '{}'"]),
    ("check synced", "check", &["Synced check '{}'"]),
    ("service deregistered", "service", &["Deregistered service '{}'"]),
    ("check deregistered", "check", &["Deregistered check '{}'"]),
];

/// Consul's lines for a message; none if Consul does not log it.
pub fn of_consul(line: &Line<'_>) -> Vec<String> {
    let known = WORDS.iter().find(|(ours, ..)| *ours == line.message());
    let Some((_, field, theirs)) = known else { return Vec::new() };
    let value = line.field(field).unwrap_or_default();
    theirs.iter().map(|words| words.replace("{}", &value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consuls_messages_differ_from_ours() {
        for (ours, _, theirs) in WORDS {
            assert!(!theirs.is_empty() && !theirs.contains(ours), "{ours}");
        }
    }
}
