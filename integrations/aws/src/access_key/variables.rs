//! The environment variables with which the clients of AWS use an access key. Pure.

use super::KeyId;
use super::endpoint::Endpoint;

/// How variables are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Syntax {
    /// Commands for `eval` in a shell
    #[default]
    Shell,
    /// Lines for Docker's --env-file and systemd's EnvironmentFile
    Env,
}

/// All that a client needs.
pub struct Variables<'v> {
    pub id: KeyId,
    pub secret: &'v str,
    pub region: &'v str,
    pub endpoint: &'v Endpoint,
}

impl Variables<'_> {
    pub fn text(&self, syntax: Syntax) -> String {
        let id = self.id.to_string();
        let url = self.endpoint.url.as_str().trim_end_matches('/');
        let bundle = self.endpoint.ca_bundle.as_ref().map(|path| path.to_string_lossy());

        let mut pairs = vec![
            ("AWS_ACCESS_KEY_ID", id.as_str()),
            ("AWS_SECRET_ACCESS_KEY", self.secret),
            // The SDKs read the first name, and version 1 of `aws` and boto3 read the second.
            ("AWS_REGION", self.region),
            ("AWS_DEFAULT_REGION", self.region),
            ("AWS_ENDPOINT_URL_SERVICEDISCOVERY", url),
            ("AWS_ENDPOINT_URL_ROUTE_53", url),
            // Otherwise clients put `data-` before the host to discover instances.
            ("AWS_DISABLE_HOST_PREFIX_INJECTION", "true"),
        ];
        pairs.extend(bundle.as_deref().map(|path| ("AWS_CA_BUNDLE", path)));

        let lines = pairs.into_iter().map(|(name, value)| match syntax {
            Syntax::Shell => format!("export {name}={}", shell_word(value)),
            // Docker would keep quotes as a part of the value.
            Syntax::Env => format!("{name}={value}"),
        });
        Vec::from_iter(lines).join("\n")
    }
}

/// The region to sign for. A client sees only the namespaces of its region, so the `existing` namespaces decide.
pub fn region(existing: &[String], users: Option<String>) -> String {
    let users = users.filter(|region| crate::signature::is_region(region));

    match (users, existing.first()) {
        (Some(users), _) if existing.is_empty() || existing.contains(&users) => users,
        (_, Some(first)) => first.clone(),
        (_, None) => crate::Settings::default().region,
    }
}

fn shell_word(value: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);

    if value.bytes().all(is_plain) {
        value.to_owned()
    } else {
        format!("'{}'", value.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shell_gets_quotes() {
        let endpoint = Endpoint {
            url: "https://[fd00::1]:8501".parse().unwrap(),
            ca_bundle: Some("/srv/o'neil/my ca.pem".into()),
        };
        let id = KeyId { accessor: uuid::Uuid::max() };
        let variables = Variables { id, secret: "s", region: "r", endpoint: &endpoint };

        let shell = variables.text(Syntax::Shell);
        assert!(shell.contains("export AWS_ENDPOINT_URL_ROUTE_53='https://[fd00::1]:8501'\n"));
        assert!(shell.ends_with(r"export AWS_CA_BUNDLE='/srv/o'\''neil/my ca.pem'"), "{shell}");

        let file = variables.text(Syntax::Env);
        assert!(file.ends_with("\nAWS_CA_BUNDLE=/srv/o'neil/my ca.pem"), "{file}");
    }

    #[test]
    fn the_region_is_one_in_which_the_namespaces_are_visible() {
        for (existing, users, expected) in [
            ("", None, "us-east-1"),
            ("", Some("no region"), "us-east-1"),
            ("", Some("eu-west-1"), "eu-west-1"),
            ("eu-north-1", None, "eu-north-1"),
            ("eu-north-1", Some("eu-west-1"), "eu-north-1"),
            ("eu-north-1 eu-west-1", Some("eu-west-1"), "eu-west-1"),
        ] {
            let existing = Vec::from_iter(existing.split_whitespace().map(str::to_owned));
            assert_eq!(region(&existing, users.map(str::to_owned)), expected);
        }
    }
}
