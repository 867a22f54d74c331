//! The parts of a task's own name: its hash, and the end of its agent's id.

use sha1::{Digest, Sha1};

/// The letters and digits of z-base-32.
const DIGITS: &[u8; 32] = b"ybndrfg8ejkmcpqxot1uwisza345h769";

/// Five letters and digits that distinguish a task from others of its name: the first 25 bits of the SHA-1 hash
/// of its id.
pub(super) fn hash(task: &str) -> String {
    let digest = Sha1::digest(task.as_bytes());
    let bits = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) >> 7;
    let digit = |nth: u32| char::from(DIGITS[(bits >> (20 - 5 * nth) & 31) as usize]);
    (0..5).map(digit).collect()
}

/// The last part of an agent's id, as `s1`.
pub(super) fn tail(agent: &str) -> String {
    agent.rsplit('-').next().unwrap_or(agent).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_has_a_hash_of_five_characters() {
        for (task, expected) in [
            ("", "5eh48"),
            ("test", "iffe9"),
            ("liquor-store.b8db9f73-562f-11e4-a088-c20493233aa5", "4dfjd"),
            ("car-store.43758382-562f-11e4-a088-c20493233aa5", "zinaz"),
            ("nginx.48dccce7-90bc-11e6-ae70-70b3d5800001", "jhy6r"),
            ("redis-tutorial.instance-8b8663fa-9770-11e9-a1b2-70b3d5800001._app.1", "xyipd"),
            ("redis.instance-31234567-9770-11e9-a1b2-70b3d5800001._app.1", "gw8gx"),
            ("nginx2.35b05b03-9741-11e9-a1b2-70b3d5800001", "ma4r7"),
            ("broker-0__3c1f7e0a-6b7c-4a3e-9a53-0d6cf0c2b1aa", "s738m"),
        ] {
            assert_eq!(hash(task), expected, "{task}");
        }
    }

    #[test]
    fn an_agent_is_known_by_the_end_of_its_id() {
        for (agent, expected) in [
            ("d34d0b5b-c3b1-4020-9bb2-bb8582252bf3-S12", "s12"),
            ("20140803-194712-3041283216-5050-2116-1", "1"),
            ("Agent", "agent"),
            ("", ""),
        ] {
            assert_eq!(tail(agent), expected, "{agent}");
        }
    }
}
