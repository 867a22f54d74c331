//! The placeholders of templates, and their values.

/// A list of arguments.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Words {
    /// Flags such as `-i`, which are repeated if the values need several lines.
    pub flags: Vec<String>,
    /// The values.
    pub values: Vec<String>,
}

impl Words {
    /// The arguments of an `acl`, whose flags `-m`, `-f` and `-u` have a value.
    pub fn of_acl(mut flags: Vec<String>) -> Words {
        let mut count = 0;
        while let Some(flag) = flags.get(count).filter(|word| word.starts_with('-')) {
            count += 1 + usize::from(matches!(flag.as_str(), "-m" | "-f" | "-u"));
        }
        Words { values: flags.split_off(count.min(flags.len())), flags }
    }
}

/// What replaces a placeholder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Value<'a> {
    /// Nothing: a line that needs it is left out.
    #[default]
    Missing,
    /// One argument.
    Word(&'a str),
    /// Several arguments.
    Words(&'a Words),
    /// Text that is quoted already.
    Text(&'a str),
    /// A number.
    Number(u64),
}

macro_rules! placeholders {
    ($($variant:ident $name:literal)*) => {
        /// A placeholder of a template.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Placeholder {
            $(#[doc = concat!("`{", $name, "}`.")] $variant,)*
        }

        impl Placeholder {
            const NAMES: &'static [&'static str] = &[$($name),*];
        }
    };
}

placeholders! {
    AppId "appId"
    Backend "backend"
    Balance "balance"
    BindAddr "bindAddr"
    BindOptions "bindOptions"
    BindOpts "bindOpts"
    CleanedUpAppId "cleanedUpAppId"
    CleanedUpHostname "cleanedUpHostname"
    CookieOptions "cookieOptions"
    HaproxyDir "haproxy_dir"
    HealthCheckFalls "healthCheckFalls"
    HealthCheckGracePeriodSeconds "healthCheckGracePeriodSeconds"
    HealthCheckIntervalSeconds "healthCheckIntervalSeconds"
    HealthCheckMaxConsecutiveFailures "healthCheckMaxConsecutiveFailures"
    HealthCheckOptions "healthCheckOptions"
    HealthCheckPath "healthCheckPath"
    HealthCheckPort "healthCheckPort"
    HealthCheckPortIndex "healthCheckPortIndex"
    HealthCheckPortOptions "healthCheckPortOptions"
    HealthCheckProtocol "healthCheckProtocol"
    HealthCheckTimeoutSeconds "healthCheckTimeoutSeconds"
    Host "host"
    HostIpv4 "host_ipv4"
    Hostname "hostname"
    Mode "mode"
    Name "name"
    NetworkAllowed "network_allowed"
    OtherOptions "otherOptions"
    Passwd "passwd"
    Path "path"
    Port "port"
    ProxyPath "proxypath"
    Realm "realm"
    RedirPath "redirpath"
    RootPath "rootpath"
    ServerId "serverId"
    ServerName "serverName"
    ServicePort "servicePort"
    SslCert "sslCert"
    SslCertOptions "sslCertOptions"
    SslCerts "sslCerts"
    User "user"
}

impl Placeholder {
    /// Its name between the braces.
    pub fn name(self) -> &'static str {
        Placeholder::NAMES[self as usize]
    }
}

/// The values for the templates of a port.
#[derive(Debug, Clone)]
pub struct Values<'a>([Value<'a>; Placeholder::NAMES.len()]);

impl Default for Values<'_> {
    fn default() -> Self {
        Values([Value::Missing; Placeholder::NAMES.len()])
    }
}

impl<'a> Values<'a> {
    /// Gives a placeholder its value.
    pub fn set(&mut self, placeholder: Placeholder, value: Value<'a>) {
        self.0[placeholder as usize] = value;
    }

    /// The value of a placeholder.
    pub fn get(&self, placeholder: Placeholder) -> Value<'a> {
        self.0[placeholder as usize]
    }
}
