//! The user as which HAProxy's workers run.

/// The name of HAProxy's own user and group, which its packages create.
pub const NAME: &str = "haproxy";

/// The privileges to change the group and the user, as bits (capabilities(7)).
const CHANGES_USER: u64 = 1 << 6 | 1 << 7;

/// Whether workers that this process starts can have the user.
pub fn is_possible(pid: i32) -> bool {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}"));
    let user = os::users::user_id(NAME);
    let group = os::users::group_id(NAME);
    let has = |ids: &str, id: u32| read(ids).is_ok_and(|ids| contains(&ids, id));
    read("status").is_ok_and(|status| is_root(&status))
        && user.is_some_and(|user| has("uid_map", user))
        && group.is_some_and(|group| has("gid_map", group))
}

/// Whether a namespace has an id, by its table (user_namespaces(7)): each line has the first one, that outside, and the
/// number of ids.
fn contains(ids: &str, id: u32) -> bool {
    let has = |line: &str| {
        let mut fields = line.split_ascii_whitespace().map(|field| field.parse::<u32>().ok());
        let first = fields.next()??;
        let count = fields.nth(1)??;
        Some(id.checked_sub(first)? < count)
    };
    ids.lines().any(|line| has(line).unwrap_or_default())
}

/// Whether a process is one of root that can change its user; in a container, it may lack the privileges.
fn is_root(status: &str) -> bool {
    let value = |key: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(key))?;
        line.split_ascii_whitespace().next()
    };
    let privileges =
        value("CapEff:").and_then(|privileges| u64::from_str_radix(privileges, 16).ok());
    value("Uid:") == Some("0")
        && privileges.is_some_and(|privileges| privileges & CHANGES_USER == CHANGES_USER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_of_root_with_all_privileges_can_change_its_user() {
        let check = |user: &str, privileges: &str, expected: bool| {
            let status = format!("Name:\thaproxy\nUid:\t{user}\t{user}\nCapEff:\t{privileges}\n");
            assert_eq!(is_root(&status), expected, "{status}");
        };
        check("0", "000001ffffffffff", true);
        check("0", "00000000000000c0", true);
        check("0", "0000000000000400", false);
        check("106", "000001ffffffffff", false);
        assert!(!is_root(""));
    }

    #[test]
    fn a_user_namespace_can_lack_the_user() {
        let check = |ids: &str, expected: bool| assert_eq!(contains(ids, 106), expected, "{ids}");
        check("         0          0 4294967295\n", true);
        check("0 0 1\n", false);
        check("0 1000 1\n1 100000 65536\n", true);
        check("107 0 10\n", false);
        check("", false);
    }
}
