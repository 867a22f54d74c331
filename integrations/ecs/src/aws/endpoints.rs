//! The URLs of the services whose crates of the SDK are not built.
//!
//! They differ from that of ECS only in the name, so the SDK's rules for ECS supply the partition, FIPS and dual stack.
//!
//! Source: botocore, `endpoint-rule-set-1.json` of `ecs`, `ec2`, `elbv2`, `servicediscovery` and `sqs`.

use aws_sdk_ecs::config::endpoint::{DefaultResolver, Params, ResolveEndpoint};

/// The endpoints of a region.
pub struct Endpoints {
    of_ecs: String,
    /// Whether FIPS or dual stack is required.
    pub is_variant: bool,
    /// In GovCloud, the usual endpoints of most services comply with FIPS.
    has_implied_fips: bool,
}

impl Endpoints {
    pub async fn of(region: &str, [fips, dual_stack]: [bool; 2]) -> Result<Endpoints, String> {
        let parameters = Params::builder()
            .region(region)
            .use_fips(fips)
            .use_dual_stack(dual_stack)
            .build()
            .map_err(|error| error.to_string())?;
        let of_ecs = DefaultResolver::new()
            .resolve_endpoint(&parameters)
            .await
            .map_err(|error| error.to_string())?
            .url()
            .to_owned();
        Ok(Endpoints {
            of_ecs,
            is_variant: fips || dual_stack,
            has_implied_fips: fips && !dual_stack && region.starts_with("us-gov-"),
        })
    }

    /// The URL of the service with this name.
    pub fn url(&self, service: &str) -> String {
        let replaced =
            if self.has_implied_fips && service != "servicediscovery" { "ecs-fips" } else { "ecs" };
        self.of_ecs.replacen(replaced, service, 1) + "/"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[ignore = "full tier: the AWS SDK"]
    async fn an_endpoint_follows_partition_fips_and_dual_stack() {
        for (service, region, variant, host) in [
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
                Endpoints::of(region, variant).await.unwrap().url(service),
                format!("https://{host}/")
            );
        }
    }
}
