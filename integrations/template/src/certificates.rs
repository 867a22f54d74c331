//! consul-template's `caRoots` and `caLeaf`.
//!
//! Source: Consul's Go client, `CARoot` and `LeafCert`.

use super::reading::Reading;
use catalog::acl::{Access, Lack, Resource};
use gocompat::template::{Shape, Value, time};
use serde_json::Value as Json;
use sinks::outside::Need;

static ROOT: Shape = Shape {
    renamed: &[("RootCertPEM", "RootCert")],
    ..Shape::new("CARoot", &["ID", "Name", "RootCertPEM", "Active", "CreateIndex", "ModifyIndex"])
};
static LEAF: Shape = Shape::new(
    "LeafCert",
    &[
        "SerialNumber",
        "CertPEM",
        "PrivateKeyPEM",
        "Service",
        "ServiceURI",
        "ValidAfter",
        "ValidBefore",
        "CreateIndex",
        "ModifyIndex",
    ],
);

pub fn roots(reading: &Reading) -> Value {
    let all = reading.json(Need::Roots);
    Value::list(
        all["Roots"].as_array().into_iter().flatten().map(|root| record(&ROOT, root.clone())),
    )
}

pub fn leaf(reading: &Reading, service: &str) -> Value {
    if service.is_empty() {
        return Value::Nil;
    }

    // The last certificate bridges an outage of the CA, but must not outlive the permission for it.
    if reading.view.reader_permissions().is_some_and(|token| !token.service_write(service)) {
        let name = service.to_owned();
        reading.deny(Lack { resource: Resource::Service, access: Access::Write, name });
        return Value::Nil;
    }

    record(&LEAF, reading.json(Need::Leaf(service.to_owned())))
}

fn record(shape: &'static Shape, json: Json) -> Value {
    Value::record(shape, move |field| {
        match &json[if field == "RootCertPEM" { "RootCert" } else { field }] {
            Json::String(text) if field.starts_with("Valid") => time::value(
                text.parse::<jiff::Timestamp>()
                    .unwrap_or_default()
                    .as_nanosecond()
                    .try_into()
                    .unwrap_or(i64::MAX),
            ),
            Json::Bool(is) => (*is).into(),
            Json::Number(number) => number.as_u64().unwrap_or_default().into(),
            other => other.as_str().unwrap_or_default().into(),
        }
    })
}
