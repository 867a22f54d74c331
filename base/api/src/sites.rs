//! `/v1/rutter/route-certificates` and `route-acme`: the certificates of sites, and the CA that issues them.
//!
//! No response has a private key. The requests with secrets do not implement `Debug`, so that none is logged.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// The certificate of a site.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct SiteCertificate {
    /// The host names and wildcards for which load balancers present it.
    pub names: Vec<String>,
    /// Its SHA-256, in hexadecimal.
    pub fingerprint: String,
    /// The name of the CA that has signed it.
    pub issuer: String,
    /// When it expires, in RFC 3339.
    pub expires: String,
    /// Whether a user has uploaded it, and so must renew it.
    pub uploaded: bool,
    /// When its renewal begins, in RFC 3339; absent if the cluster does not renew it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renewal: Option<String>,
}

/// Why a host waits for its first or its next certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct CertificateOrder {
    /// How far the order is.
    pub state: OrderState,
    /// The state as a clause, with the CA's own reason for a failure.
    pub text: String,
    /// What to do about it; empty while the order runs.
    pub remedy: String,
}

impl CertificateOrder {
    /// The state, followed by the remedy if there is one.
    pub fn with_remedy(&self) -> String {
        if self.remedy.is_empty() {
            return self.text.clone();
        }

        format!("{}; {}", self.text, self.remedy)
    }
}

words! {
    /// The state of a host's order. `held` means that it waits in order to stay within the CA's rate limits, and
    /// `impossible` that no CA is set up, or that the host is a wildcard, an address or a name with an underscore.
    pub enum OrderState {
        Running = "running",
        Failed = "failed",
        Held = "held",
        Impossible = "impossible",
    }
}

/// A certificate to store.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct CertificateUpload {
    /// The certificate, its intermediates and its private key as PEM, in any order.
    #[serde(rename = "PEM")]
    pub pem: String,
}

/// The result of storing or removing a certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct CertificateOutcome {
    /// The certificate; absent if there was none to remove.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<SiteCertificate>,
    /// Whether anything has changed.
    pub changed: bool,
    /// Up to 100 of the routes whose clients get the stored certificate, or got the removed one, one for each host.
    pub routes: Vec<String>,
    /// What the change does to the names.
    pub effect: crate::Effect,
    /// What you may not have expected, as sentences.
    pub notes: Vec<String>,
}

/// The cluster's account at an ACME CA. All fields are empty while it has none.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct AcmeAccount {
    /// The URL of the CA's directory.
    pub directory: String,
    /// The URL of the account.
    pub account: String,
    /// The address to which the CA may write.
    pub email: String,
    /// The CA's profile for new certificates; empty for its default.
    pub profile: String,
    /// The identifier of the external account, if the account is bound to one.
    #[serde(rename = "ExternalKeyID")]
    pub external_key_id: String,
    /// How many new host names of one domain a service can have certified within a week.
    pub names_per_week: u32,
    /// After a change: what you may not have expected, as sentences.
    pub notes: Vec<String>,
}

/// Creates or changes the account. An omitted field keeps its value, but a new directory keeps only the address and the limit.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct AcmeChange {
    /// Whether you agree to the CA's terms of service, which a new account requires.
    #[serde(rename = "AgreeTOS")]
    pub agree_tos: bool,
    /// The URL of the CA's directory. The default is that of Let's Encrypt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// The roots that verify the directory's HTTPS, as PEM; empty for those of the servers' system.
    #[serde(rename = "DirectoryCA", skip_serializing_if = "Option::is_none")]
    pub directory_ca: Option<String>,
    /// The address to which the CA may write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// The CA's profile for new certificates, such as `shortlived`; empty for its default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// For external account binding: the key's identifier.
    #[serde(rename = "ExternalKeyID", skip_serializing_if = "Option::is_none")]
    pub external_key_id: Option<String>,
    /// For external account binding: the HMAC key, in base64url.
    #[serde(rename = "ExternalHMACKey", skip_serializing_if = "Option::is_none")]
    pub external_hmac_key: Option<String>,
    /// How many new host names of one domain a service can have certified within a week. The default is 25.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names_per_week: Option<u32>,
    /// Whether to renew all ordered certificates now, with new keys. Each stays in use until its successor arrives.
    /// Ordered certificates whose hosts no longer have HTTPS are removed.
    pub renew_all: bool,
}
