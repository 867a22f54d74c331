//! The roots of the certificate authority and the certificates of services, with those fields of the HTTP API that
//! consul-template has.

use super::{Outside, RETRY, Slot, limited};
use rutter_core::{Certificates, Credential};
use serde_json::json;
use std::time::SystemTime;

impl Outside {
    fn authority(&self) -> Result<&dyn Certificates, &'static str> {
        self.certificates.as_deref().ok_or(
            "the configured certificate authority cannot be used; correct connect.ca_provider",
        )
    }

    pub(super) async fn roots(&self, slot: &Slot) -> Result<(), String> {
        let row = limited(self.authority()?.authority()).await?;
        let roots = row.roots.iter().map(|root| {
            json!({
                "ID": root.id.as_str(),
                "Name": "Consul CA Primary Cert",
                "RootCert": root.certificate.as_str(),
                "Active": root.listed_until.is_none(),
                "CreateIndex": root.created.0,
                "ModifyIndex": row.modified.0,
            })
        });
        slot.set(json!({ "Roots": Vec::from_iter(roots) }));
        self.authority()?.roots_changed(row.modified).await;
        Ok(())
    }

    pub(super) async fn leaf(&self, slot: &Slot, service: &str) -> Result<(), String> {
        let token = self.permissions.tokens().widest().clone();
        if !self
            .datacenters
            .as_ref()
            .is_some_and(|it| it.here().reader.view().authorizer(&token).service_write(service))
        {
            return Err(format!("the token needs service:write on {service:?}"));
        }
        let (issued, _) = limited(self.authority()?.leaf(Credential::of(&token), service)).await?;
        let time = |time: SystemTime| {
            jiff::Timestamp::try_from(time).unwrap_or(jiff::Timestamp::MAX).to_string()
        };
        let json = json!({
            "SerialNumber": issued.serial,
            "CertPEM": issued.chain,
            "PrivateKeyPEM": issued.key.0.as_str(),
            "Service": service,
            "ServiceURI": issued.uri,
            "ValidAfter": time(issued.not_before),
            "ValidBefore": time(issued.not_after),
            "CreateIndex": issued.index.0,
            "ModifyIndex": issued.index.0,
        });
        let is_late = issued.renew_at + RETRY < SystemTime::now();
        let error = is_late.then(|| {
            format!("that of {service:?} is not renewed, and expires at {}", time(issued.not_after))
        });
        slot.change(|known| {
            known.json = Some(json);
            known.error = error.map(|detail| slot.need.diagnostic(detail));
        });
        tokio::time::sleep(RETRY).await;
        self.authority()?.due(&issued).await;
        Ok(())
    }
}
