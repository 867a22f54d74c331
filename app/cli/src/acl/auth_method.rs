//! `rutter acl auth-method`.

use super::api::{Api, Noun, Printing};
use super::{duration, given, read_text, required};
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// Create an auth method
    #[command(
        after_help = "Examples:\n  $ rutter acl auth-method create -name=ci -type=jwt \\\n      -max-token-ttl=1h -config=@ci.json"
    )]
    Create {
        /// The type: jwt
        #[arg(long = "type", value_name = "TYPE")]
        kind: Option<String>,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        printing: Printing,
    },
    /// Delete an auth method with its binding rules and tokens
    #[command(after_help = "Examples:\n  $ rutter acl auth-method delete -name=ci")]
    Delete {
        /// The auth method's name
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
        #[command(flatten)]
        connection: ConnectionFlags,
    },
    /// List the auth methods
    #[command(after_help = "Examples:\n  $ rutter acl auth-method list")]
    List(Printing),
    /// Print an auth method with its configuration
    #[command(after_help = "Examples:\n  $ rutter acl auth-method read -name=ci")]
    Read {
        /// The auth method's name
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
        #[command(flatten)]
        printing: Printing,
    },
    /// Change an auth method
    #[command(
        after_help = "Examples:\n  $ rutter acl auth-method update -name=ci -config=@ci.json"
    )]
    Update {
        /// Clear the fields that no flag sets
        #[arg(long)]
        no_merge: bool,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        printing: Printing,
    },
}

impl Command {
    pub async fn run(self) -> Outcome {
        const NOUN: Noun = Noun::AuthMethod;
        const MISSING: &str = "Must specify the -name parameter";
        match self {
            Command::Create { kind, fields, printing } => {
                let kind = required(&kind, "type")?;
                let new = json!({ "Type": kind, "Name": required(&fields.name, "name")? });
                printing.open()?.create(NOUN, &fields.over(new)?).await
            }
            Command::Delete { name, connection } => {
                Api::open(&connection)?.delete(NOUN, given(&name).ok_or(MISSING)?).await
            }
            Command::List(printing) => printing.open()?.list(NOUN, None).await,
            Command::Read { name, printing } => printing
                .style
                .one(NOUN, &printing.open()?.read(NOUN, given(&name).ok_or(MISSING)?).await?),
            Command::Update { no_merge, fields, printing } => {
                let missing = "Cannot update an auth method without specifying the -name parameter";
                let api = printing.open()?;
                let mut old = api.read(NOUN, given(&fields.name).ok_or(missing)?).await?;
                if no_merge {
                    old = json!({ "Name": old["Name"], "Type": old["Type"] });
                }
                api.update(NOUN, &fields.over(old)?).await
            }
        }
    }
}

#[derive(Args)]
pub struct Fields {
    /// The auth method's name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Its name for people
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// What it is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// How long its tokens are valid, such as 1h; default: until the logout
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_token_ttl: Option<String>,
    /// Where its tokens are valid: local (the default) or global
    #[arg(long, value_name = "WHERE")]
    token_locality: Option<String>,
    /// Its configuration in JSON, as text, @FILE or - for stdin
    #[arg(long, value_name = "JSON")]
    config: Option<String>,
    /// For the type jwt: a public key in PEM, as text or @FILE; may be repeated; replaces JWTValidationPubKeys
    #[arg(long, value_name = "PEM")]
    jwt_public_key: Vec<String>,
    /// For the type kubernetes: the URL of the API server
    #[arg(long, value_name = "URL")]
    kubernetes_host: Option<String>,
    /// For the type kubernetes: the CA certificate in PEM, as text or @FILE
    #[arg(long, value_name = "PEM")]
    kubernetes_ca_cert: Option<String>,
    /// For the type kubernetes: the token of a service account
    #[arg(long, value_name = "JWT")]
    kubernetes_service_account_jwt: Option<String>,
}

impl Fields {
    /// The auth method with the fields that flags set.
    fn over(&self, mut method: Value) -> Result<Value, String> {
        for (member, flag) in [
            ("DisplayName", &self.display_name),
            ("Description", &self.description),
            ("MaxTokenTTL", &self.max_token_ttl),
            ("TokenLocality", &self.token_locality),
        ] {
            if let Some(text) = given(flag) {
                method[member] = text.into();
            }
        }
        let certificate = given(&self.kubernetes_ca_cert).map(read_text).transpose();
        let certificate =
            certificate.map_err(|why| format!("Invalid '-kubernetes-ca-cert' value: {why}"))?;
        let kubernetes = [
            ("Host", "kubernetes-host", &self.kubernetes_host),
            ("CACert", "kubernetes-ca-cert", &certificate),
            (
                "ServiceAccountJWT",
                "kubernetes-service-account-jwt",
                &self.kubernetes_service_account_jwt,
            ),
        ];
        if let Some(config) = given(&self.config) {
            if kubernetes.iter().any(|(_, _, flag)| given(flag).is_some()) {
                return Err("Cannot use command line arguments with '-config' flag".to_owned());
            }
            method["Config"] = read_config(config)?.into();
        } else if method["Type"] == "kubernetes" {
            for (member, name, flag) in kubernetes {
                if given(flag).is_some() || method["Config"][member].is_null() {
                    method["Config"][member] = required(flag, name)?.into();
                }
            }
        }

        if !self.jwt_public_key.is_empty() {
            let keys: Result<Vec<_>, _> =
                self.jwt_public_key.iter().map(|key| read_text(key)).collect();
            let keys = keys.map_err(|why| format!("Invalid '-jwt-public-key' value: {why}"))?;
            method["Config"]["JWTValidationPubKeys"] = keys.into();
        }
        Ok(method)
    }
}

fn read_config(flag: &str) -> Result<Map<String, Value>, String> {
    let text = read_text(flag).map_err(|why| format!("cannot load configuration file: {why}"))?;
    serde_json::from_str(&text)
        .map_err(|why| format!("cannot parse JSON configuration file: {why}"))
}
