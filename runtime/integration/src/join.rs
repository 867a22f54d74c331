//! Entries of `retry_join` that are no addresses: `provider=NAME KEY=VALUE …` and `exec=COMMAND`.
//!
//! No message contains a value other than the name of the provider, the program or a DNS record, because it may be a secret.
//!
//! Source: the documentation of go-discover and go-netaddrs.

use crate::ConfigError;
use os::SecretCommand;
use rutter_core::{Lookup, LookupError, PendingLookup};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most characters of a program's error output that are shown.
const MAX_SHOWN: usize = 400;

/// The keys of an entry that are not empty.
pub type Arguments = BTreeMap<String, String>;

/// A cloud that knows the addresses of nodes.
pub struct Provider {
    /// The value of `provider`.
    pub name: &'static str,
    /// Says what is wrong with an entry, without a request.
    pub check: fn(&Arguments) -> Result<(), ConfigError>,
    /// Lists the addresses.
    pub find: fn(Arguments) -> PendingLookup,
}

/// The targets of SRV records. It needs no cloud, so it belongs to no integration.
static SRV: Provider = Provider {
    name: "srv",
    check: |arguments| srv_name(arguments).map(drop).map_err(ConfigError),
    find: |arguments| Box::pin(find_by_srv(arguments)),
};

fn srv_name(arguments: &Arguments) -> Result<String, String> {
    let service = arguments.get("service").ok_or("service is required")?;
    let domain = arguments.get("domain").ok_or("domain is required")?;
    let protocol = arguments.get("proto").map_or("tcp", String::as_str);

    Ok(format!("_{service}._{protocol}.{domain}"))
}

async fn find_by_srv(arguments: Arguments) -> Result<Vec<String>, LookupError> {
    let name = srv_name(&arguments).map_err(LookupError)?;

    // It is read at each attempt, because DHCP may write it after the agent has started.
    let resolv_conf = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();

    dns::SrvResolver::new(&resolv_conf)
        .targets(&name)
        .await
        .map_err(|error| LookupError(error.to_string()))
}

/// The lookup for an entry, or why it cannot be used; `None` for an address.
pub fn lookup(entry: &str) -> Option<Result<Lookup, ConfigError>> {
    match entry.trim_start().strip_prefix("exec=") {
        Some(command) => Some(of_program(command).map_err(ConfigError)),
        None if entry.contains("provider=") => Some(of_provider(entry).map_err(ConfigError)),
        None if entry.contains(['=', '@']) && !entry.contains("{{") => Some(Ok(malformed())),
        None => None,
    }
}

/// Stands for an entry such as `provder=aws secret_access_key=…`, which as an address would reach the resolver and the
/// log. It is no configuration error, because an agent with such an entry must still start.
fn malformed() -> Lookup {
    const ADVICE: &str = "write HOST, HOST:PORT, provider=NAME KEY=VALUE or exec=COMMAND";

    Lookup {
        name: "a malformed entry".to_owned(),
        find: Arc::new(|| Box::pin(async { Err(LookupError(ADVICE.to_owned())) })),
    }
}

fn of_provider(entry: &str) -> Result<Lookup, String> {
    let arguments = pairs(entry).ok_or("an entry with provider= must consist of KEY=VALUE; put values with spaces in double quotes")?;
    let requested = arguments.get("provider").map_or("", String::as_str);
    let name = format!("provider={requested}");
    let mut providers = crate::each(|it| it.join_providers).chain([&SRV]);
    let Some(provider) = providers.find(|it| it.name == requested) else {
        return Err(format!(
            "{name} has no effect in this version; list addresses or DNS names, or use exec=COMMAND"
        ));
    };
    (provider.check)(&arguments).map_err(|why| format!("{name}: {why}"))?;
    Ok(Lookup { name, find: Arc::new(move || (provider.find)(arguments.clone())) })
}

fn pairs(entry: &str) -> Option<Arguments> {
    let mut all = Arguments::new();
    let mut rest = entry.trim_start();
    while !rest.is_empty() {
        let (key, after) = word(rest, |sign| sign == '=' || sign.is_whitespace())?;
        let after = after.trim_start().strip_prefix('=')?;
        // Spaces may follow the sign, but in `a= b=c` the first value is empty.
        let is_key = |rest: &str| rest.trim_start().starts_with('=');
        let next = word(after.trim_start(), |sign| sign == '=' || sign.is_whitespace())?;
        let after = if is_key(next.1) { after } else { after.trim_start() };
        let (value, after) = word(after, char::is_whitespace)?;
        all.extend((!value.is_empty()).then_some((key, value)));
        rest = after.trim_start();
    }
    Some(all)
}

/// The first word, which may be in double quotes, and the rest.
fn word(text: &str, ends: fn(char) -> bool) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (word, rest) = text.split_at(text.find(ends).unwrap_or(text.len()));
        return Some((word.to_owned(), rest));
    };
    let mut word = String::new();
    let mut signs = quoted.chars();
    loop {
        match signs.next()? {
            '"' => return Some((word, signs.as_str())),
            '\\' => word.push(signs.next()?),
            sign => word.push(sign),
        }
    }
}

fn of_program(command: &str) -> Result<Lookup, String> {
    let mut words = Vec::new();
    let mut rest = command.trim_start();
    while !rest.is_empty() {
        let (next, after) = word(rest, char::is_whitespace).ok_or("exec= lacks a closing quote")?;
        words.push(next);
        rest = after.trim_start();
    }

    let program = SecretCommand::new(words.first().ok_or("exec= needs a command")?);
    let name = format!("exec={program}");
    let find = move || -> PendingLookup {
        let words = words.clone();
        Box::pin(async move { run(&words).await.map_err(|error| LookupError(error.to_string())) })
    };
    Ok(Lookup { name, find: Arc::new(find) })
}

/// The words that a program prints.
async fn run(words: &[String]) -> anyhow::Result<Vec<String>> {
    let mut command = tokio::process::Command::new(&words[0]);
    command.args(&words[1..]);
    let output = os::child::Unguarded::start(&mut command)?.output().await?;

    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "{}: {}",
        output.status,
        String::from_iter(errors.trim().chars().take(MAX_SHOWN))
    );

    let printed = String::from_utf8_lossy(&output.stdout);
    Ok(printed.split_whitespace().map(|it| it.trim_matches('"').to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_may_be_quoted() {
        let read = pairs(r#" provider=x  a="b \"c\" \\" empty= "k y"=z== "#).unwrap();
        assert_eq!(Vec::from_iter(read.values()), [r#"b "c" \"#, "z==", "x"]);
    }

    #[test]
    fn spaces_may_surround_the_sign() {
        let read = pairs(r#"provider=x a = 1 b= "2 3" c =4 empty= d = 5"#).unwrap();
        assert_eq!(Vec::from_iter(read.values()), ["1", "2 3", "4", "5", "x"]);
    }

    #[test]
    fn errors_have_no_secrets() {
        for entry in [
            "provider=x key=s3cret",
            "provider=x s3cret",
            "provider=x key=\"s3cret",
            "exec=a \"s3cret",
        ] {
            assert!(!lookup(entry).unwrap().unwrap_err().0.contains("s3cret"), "{entry}");
        }
    }

    #[tokio::test]
    async fn a_program_lists_addresses_on_standard_output() {
        let find = |entry| (lookup(entry).unwrap().unwrap().find)();
        assert_eq!(find(r#"exec=sh -c "echo a b:1; echo note >&2""#).await.unwrap(), ["a", "b:1"]);
        assert_eq!(
            find(r#"exec=sh -c "echo a; echo why >&2; exit 3""#).await.unwrap_err().to_string(),
            "exit status: 3: why"
        );
    }
}
