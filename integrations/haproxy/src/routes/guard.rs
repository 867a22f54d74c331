//! Decides whether this load balancer can enforce the protection of a name. Pure.

use crate::sites::Passwords;
use catalog::names::Protection;
use marathon_lb::labels::values;
use marathon_lb::route::Auth;
use model::site::Fingerprint;

/// A protection in the terms of HAProxy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Guard {
    /// The password of a label.
    pub auth: Option<Auth>,
    /// The networks of labels. As in Marathon-LB, they apply to the address of the connection.
    pub networks: Vec<Vec<String>>,
    /// The password file of a route, which this load balancer has.
    pub users: Option<Fingerprint>,
    /// The networks of routes. They apply to the client behind any trusted proxies.
    pub admitted: Vec<Vec<String>>,
}

impl Guard {
    /// The error says why the protection cannot be enforced. The route must then not be served.
    pub fn of(protection: &Protection, passwords: &Passwords) -> Result<Guard, String> {
        match protection.users.map(|fingerprint| passwords.get(&fingerprint)) {
            None | Some(Some(Ok(_))) => {}
            Some(Some(Err(reason))) => {
                return Err(format!("HAProxy cannot verify its passwords: {reason}"));
            }
            Some(None) => {
                return Err("it has not received the passwords; like the keys of certificates, they go only to a load \
                            balancer that was granted the route's group and trusts no service"
                    .to_owned());
            }
        }

        let admitted =
            protection.admitted.iter().map(|list| list.iter().map(ToString::to_string).collect());
        Ok(Guard {
            users: protection.users,
            admitted: admitted.collect(),
            ..Guard::of_labels(protection)?
        })
    }

    fn of_labels(protection: &Protection) -> Result<Guard, String> {
        if protection.is_hidden {
            return Err(
                "the labels that protect it belong to a service that the sink's token may not read"
                    .to_owned(),
            );
        }

        let mut texts = protection.password.iter().chain(&protection.networks);
        if texts.any(|text| text.chars().any(|it| it.is_control() && it != '\t')) {
            return Err("a label that protects it has a control character".to_owned());
        }

        let auth = match &protection.password {
            Some(value) => {
                values::auth(value).map_err(|why| format!("its password label is wrong; {why}"))?
            }
            None => None,
        };

        // HAProxy would look a name up when it starts, and refuse the whole file if that fails.
        let networks = Vec::from_iter(
            protection
                .networks
                .iter()
                .map(|list| Vec::from_iter(list.split_whitespace().map(str::to_owned))),
        );
        if !networks.iter().flatten().all(|network| values::is_network(network)) {
            return Err("the label with its networks may have only addresses, such as 10.0.0.0/8"
                .to_owned());
        }
        Ok(Guard { auth, networks, ..Guard::default() })
    }

    /// A text that differs between any two guards.
    pub fn identity(&self) -> String {
        let mut text = String::new();

        if let Some(auth) = &self.auth {
            text += &format!("\0{}:{}:{}", auth.realm, auth.user, auth.password);
        }
        for networks in &self.networks {
            text += &format!("\0{}", networks.join(" "));
        }
        if let Some(users) = self.users {
            text += &format!("\0users {users}");
        }
        for networks in &self.admitted {
            text += &format!("\0admitted {}", networks.join(" "));
        }
        text
    }
}
