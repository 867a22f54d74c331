//! The configuration of Mesos-DNS, as its file has it and `GET /v1/config` returns it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// All keys of Mesos-DNS's configuration, in its order and with its defaults.
///
/// Source: Mesos-DNS, "Configuration parameters", and the type `Config` of its package `records`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[expect(missing_docs, reason = "Mesos-DNS documents its keys")]
pub struct Config {
    pub refresh_seconds: i64,
    pub port: i64,
    pub timeout: i64,
    pub state_timeout_seconds: i64,
    pub zk_detection_timeout: i64,
    pub http_port: i64,
    #[serde(rename = "TTL")]
    pub ttl: i64,
    #[serde(rename = "SRVRecordDefaultWeight")]
    pub srv_record_default_weight: i64,
    #[serde(rename = "SOASerial")]
    pub soa_serial: i64,
    #[serde(rename = "SOARefresh")]
    pub soa_refresh: i64,
    #[serde(rename = "SOARetry")]
    pub soa_retry: i64,
    #[serde(rename = "SOAExpire")]
    pub soa_expire: i64,
    #[serde(rename = "SOAMinttl")]
    pub soa_minttl: i64,
    #[serde(rename = "SOAMname")]
    pub soa_mname: String,
    #[serde(rename = "SOARname")]
    pub soa_rname: String,
    pub masters: Vec<String>,
    pub zone_resolvers: BTreeMap<String, Vec<String>>,
    pub resolvers: Vec<String>,
    #[serde(rename = "IPSources")]
    pub ip_sources: Vec<String>,
    pub zk: String,
    pub domain: String,
    pub file: String,
    pub listener: String,
    #[serde(rename = "HTTPListener")]
    pub http_listener: String,
    pub recurse_on: bool,
    pub dns_on: bool,
    pub http_on: bool,
    pub external_on: bool,
    #[serde(rename = "EnforceRFC952")]
    pub enforce_rfc952: bool,
    pub set_truncate_bit: bool,
    pub enumeration_on: bool,
    #[serde(rename = "MesosHTTPSOn")]
    pub mesos_https_on: bool,
    #[serde(rename = "CACertFile")]
    pub ca_cert_file: String,
    pub cert_file: String,
    pub key_file: String,
    pub mesos_credentials: Credentials,
    #[serde(rename = "IAMConfigFile")]
    pub iam_config_file: String,
    pub mesos_authentication: String,
}

/// A user of the Mesos master.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Credentials {
    /// The user's name.
    pub principal: String,
    /// The user's secret. [`MASKED_SECRET`] where it is shown.
    pub secret: String,
}

/// What is shown instead of a secret.
pub const MASKED_SECRET: &str = "******";

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{MASKED_SECRET}", self.principal)
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            refresh_seconds: 60,
            port: 53,
            timeout: 5,
            state_timeout_seconds: 300,
            zk_detection_timeout: 30,
            http_port: 8123,
            ttl: 60,
            srv_record_default_weight: 1,
            soa_serial: 0,
            soa_refresh: 60,
            soa_retry: 600,
            soa_expire: 86400,
            soa_minttl: 60,
            soa_mname: "ns1.mesos".to_owned(),
            soa_rname: "root.ns1.mesos".to_owned(),
            masters: Vec::new(),
            zone_resolvers: BTreeMap::new(),
            resolvers: vec!["8.8.8.8".to_owned()],
            ip_sources: ["netinfo", "mesos", "host"].map(str::to_owned).to_vec(),
            zk: String::new(),
            domain: "mesos".to_owned(),
            file: String::new(),
            listener: "0.0.0.0".to_owned(),
            http_listener: "0.0.0.0".to_owned(),
            recurse_on: true,
            dns_on: true,
            http_on: true,
            external_on: true,
            enforce_rfc952: false,
            set_truncate_bit: true,
            enumeration_on: true,
            mesos_https_on: false,
            ca_cert_file: String::new(),
            cert_file: String::new(),
            key_file: String::new(),
            mesos_credentials: Credentials::default(),
            iam_config_file: String::new(),
            mesos_authentication: String::new(),
        }
    }
}
