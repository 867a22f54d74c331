//! What a server of ZooKeeper sends.

use mesos::mesos::zookeeper::{contenders, protocol};

/// A message without its length, as the response to each request.
pub fn message(bytes: &[u8]) {
    assert!(!protocol::connected(bytes).is_ok_and(|timeout| timeout.is_zero()));
    let Ok((_, Ok(mut result))) = protocol::response(bytes) else { return };
    let names = result.names().unwrap_or_default();
    assert!(names.len() <= bytes.len() / 4, "each name has a length");
    assert!(contenders::contenders(names).iter().all(|name| name.contains("info_")));
    let data = result.buffer().unwrap_or_default();
    for name in ["json.info_1", "info_1"] {
        assert!(contenders::master(name, data).is_none_or(|at| !at.host.is_empty()));
        assert!(
            contenders::host_name(name, data).is_none_or(|host| !host.contains(['/', '@', ':']))
        );
    }
}
