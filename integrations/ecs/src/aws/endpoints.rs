//! The URLs of the services in a region.
//!
//! Their domain depends on the region's partition, and AWS adds partitions from time to time. So we take the domain from
//! the SDK's rules for STS, which are built anyway for the credentials.
//!
//! Source: botocore, `endpoint-rule-set-1.json` of `ecs`, `ec2`, `elbv2`, `servicediscovery` and `sqs`.

use aws_sdk_sts::config::endpoint::{DefaultResolver, Params, ResolveEndpoint};

/// The services that have a separate endpoint for FIPS in GovCloud. The usual endpoints of the others comply there.
const WITH_FIPS_IN_GOVCLOUD: &[&str] = &["ecs", "servicediscovery"];

/// Which of a service's endpoints the configuration requires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Variant {
    /// An endpoint whose cryptography complies with FIPS 140.
    pub fips: bool,
    /// An endpoint that also has IPv6 addresses.
    pub dual_stack: bool,
}

/// Why a region has no endpoints of a variant.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    /// The SDK's rules reject the region or the variant.
    #[error(transparent)]
    Rejected(Box<dyn std::error::Error + Send + Sync>),
    /// The rules give STS this URL, from which the domain of the other services cannot be derived.
    #[error("the domain of {0} is not known")]
    UnknownDomain(String),
}

/// The endpoints of a region.
pub struct Endpoints {
    /// What follows the name of a service, such as `eu-west-1.amazonaws.com`.
    domain: String,
    variant: Variant,
}

impl Endpoints {
    /// Finds the endpoints in the SDK's rules, without a request.
    pub async fn of(region: &str, variant: Variant) -> Result<Endpoints, EndpointError> {
        let parameters = Params::builder().region(region).use_dual_stack(variant.dual_stack);
        let parameters =
            parameters.build().map_err(|error| EndpointError::Rejected(error.into()))?;
        let resolved = DefaultResolver::new().resolve_endpoint(&parameters).await;
        let sts = resolved.map_err(EndpointError::Rejected)?;

        match sts.url().strip_prefix("https://sts.") {
            Some(domain) => Ok(Endpoints { domain: domain.to_owned(), variant }),
            None => Err(EndpointError::UnknownDomain(sts.url().to_owned())),
        }
    }

    /// Whether FIPS or dual stack is required.
    pub fn is_variant(&self) -> bool {
        self.variant != Variant::default()
    }

    /// The URL of the service with this name.
    pub fn url(&self, service: &str) -> String {
        let is_fips_implied = self.domain.starts_with("us-gov-")
            && !self.variant.dual_stack
            && !WITH_FIPS_IN_GOVCLOUD.contains(&service);
        let suffix = if self.variant.fips && !is_fips_implied { "-fips" } else { "" };

        format!("https://{service}{suffix}.{}/", self.domain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[ignore = "full tier: the AWS SDK"]
    async fn an_endpoint_follows_partition_fips_and_dual_stack() {
        for (service, region, [fips, dual_stack], host) in [
            ("ec2", "eu-west-1", [false, false], "ec2.eu-west-1.amazonaws.com"),
            ("ec2", "cn-north-1", [false, true], "ec2.cn-north-1.api.amazonwebservices.com.cn"),
            ("ec2", "us-iso-east-1", [false, false], "ec2.us-iso-east-1.c2s.ic.gov"),
            ("sqs", "eusc-de-east-1", [false, false], "sqs.eusc-de-east-1.amazonaws.eu"),
            ("sqs", "us-east-1", [true, false], "sqs-fips.us-east-1.amazonaws.com"),
            ("ec2", "us-gov-west-1", [true, false], "ec2.us-gov-west-1.amazonaws.com"),
            ("ec2", "us-gov-west-1", [true, true], "ec2-fips.us-gov-west-1.api.aws"),
            (
                "servicediscovery",
                "us-gov-west-1",
                [true, false],
                "servicediscovery-fips.us-gov-west-1.amazonaws.com",
            ),
        ] {
            assert_eq!(
                Endpoints::of(region, Variant { fips, dual_stack }).await.unwrap().url(service),
                format!("https://{host}/")
            );
        }
    }
}
