//! The calls of EC2, load balancers, Cloud Map and SQS.

use super::limiter::Bucket;
use super::signed::{Api, Call, Protocol};
use super::{Aws, AwsError, TagFilter, XML_LIMITS, json_object};
use crate::documents::{Addresses, Target, last_segment};
use gocompat::xml::Element;
use model::Text;
use model::cloud_map::{NamespaceKind, RecordType};
use rutter_core::NamedService;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use url::Url;

const EC2: Api = Api {
    name: "ec2",
    id: "EC2",
    protocol: Protocol::Query("2016-11-15"),
    bucket: Some(Bucket::Ec2),
};
const BALANCERS: Api = Api {
    name: "elasticloadbalancing",
    id: "Elastic Load Balancing v2",
    protocol: Protocol::Query("2015-12-01"),
    bucket: Some(Bucket::Balancers),
};
const CLOUD_MAP: Api = Api {
    name: "servicediscovery",
    id: "ServiceDiscovery",
    protocol: Protocol::Json("Route53AutoNaming_v20170314", "application/x-amz-json-1.1"),
    bucket: Some(Bucket::CloudMap),
};
const SQS: Api = Api {
    name: "sqs",
    id: "SQS",
    protocol: Protocol::Json("AmazonSQS", "application/x-amz-json-1.0"),
    bucket: None,
};

/// The states of a target that its load balancer does not use. One that is `initial` has no result yet.
const UNHEALTHY: &[&str] = &["unhealthy", "unhealthy.draining", "unavailable", "draining"];

const UNKNOWN_INSTANCE: &[&str] = &["InvalidInstanceID.NotFound", "InvalidInstanceID.Malformed"];

/// A message of a queue.
#[derive(Debug)]
pub struct Message {
    pub body: String,
    /// What deletes it.
    pub receipt: String,
    /// How often it was received, this time included.
    pub receives: u32,
}

impl Aws {
    /// The private addresses of those of these EC2 instances that exist.
    pub async fn describe_machines(
        &self,
        ids: &[Text],
    ) -> Result<BTreeMap<Text, Addresses>, AwsError> {
        // A filter would tolerate unknown ids, but a call without `InstanceId` fails while any zone is disrupted.
        let mut machines = BTreeMap::new();
        let mut batches = vec![ids];

        while let Some(batch) = batches.pop() {
            let numbered = batch.iter().zip(1..);
            let parameters: Value = numbered
                .map(|(id, number)| (format!("InstanceId.{number}"), id.as_str()))
                .collect();

            match self.describe_instances(&parameters).await {
                Ok(root) => {
                    for one in root.all("reservationSet/item/instancesSet/item") {
                        let addresses = [one.text("privateIpAddress"), one.text("ipv6Address")];
                        machines.insert(one.text("instanceId").into(), Addresses::among(addresses));
                    }
                }
                // One unknown instance fails the call for all, so halve the batch until that instance is alone.
                Err(error) if error.has_code(UNKNOWN_INSTANCE) => {
                    if batch.len() > 1 {
                        batches.extend(batch.chunks(batch.len().div_ceil(2)));
                    }
                }
                Err(error) => return Err(error),
            }
        }

        Ok(machines)
    }

    /// The address at `path` of each running EC2 instance with a tag. Without `MaxResults`, EC2 returns all at once.
    pub async fn tagged_machines(
        &self,
        tag: TagFilter<'_>,
        path: &str,
    ) -> Result<Vec<String>, AwsError> {
        let parameters = json!({
            "Filter.1.Name": format!("tag:{}", tag.key), "Filter.1.Value.1": tag.value,
            "Filter.2.Name": "instance-state-name", "Filter.2.Value.1": "running",
        });
        let root = self.describe_instances(&parameters).await?;
        let addresses = root
            .all("reservationSet/item/instancesSet/item")
            .into_iter()
            .map(|one| one.text(path).to_owned());
        Ok(addresses.filter(|address| !address.is_empty()).collect())
    }

    async fn describe_instances(&self, parameters: &Value) -> Result<Element, AwsError> {
        const CALL: &str = "DescribeInstances";
        let url = self.ec2_endpoint.as_ref().map_or_else(|| self.endpoint(EC2), Url::to_string);
        xml(CALL, &self.call(Call::new(EC2, CALL, url, parameters)).await?, "reservationSet")
    }

    /// The targets of a target group that its load balancer does not use.
    pub async fn unhealthy_targets(
        &self,
        group: &str,
        is_unknown_healthy: bool,
    ) -> Result<BTreeSet<Target>, AwsError> {
        const CALL: &str = "DescribeTargetHealth";
        let parameters = json!({ "TargetGroupArn": group });
        let body =
            self.call(Call::new(BALANCERS, CALL, self.endpoint(BALANCERS), &parameters)).await?;
        let root = xml(CALL, &body, "DescribeTargetHealthResult")?;
        let all =
            root.all("DescribeTargetHealthResult/TargetHealthDescriptions/member").into_iter();
        let fails =
            |state: &str| UNHEALTHY.contains(&state) || state == "initial" && !is_unknown_healthy;
        let unhealthy = all.filter(|one| fails(one.text("TargetHealth/State")));
        let targets = unhealthy.filter_map(|one| {
            let id = one.text("Target/Id");
            let id = id.parse::<IpAddr>().map_or(id.into(), |ip| ip.to_string().into());
            Some((id, one.text("Target/Port").parse().ok()?))
        });
        Ok(targets.collect())
    }

    /// A service of Cloud Map as rutter would create it; `None` if there is none.
    pub async fn registry(&self, arn: &str) -> Result<Option<NamedService>, AwsError> {
        let Some(service) = self.cloud_map("GetService", "Service", arn).await? else {
            return Ok(None);
        };
        let id = service["NamespaceId"].as_str().or(service["DnsConfig"]["NamespaceId"].as_str());
        // The ARN of a service has the account that owns its namespace.
        let owner = arn
            .rsplit_once("service/")
            .map(|(owner, _)| format!("{owner}namespace/"))
            .unwrap_or_default();
        let Some((namespace, kind)) =
            self.namespace(&(owner + last_segment(id.unwrap_or_default()))).await?
        else {
            return Ok(None);
        };
        let records = service["DnsConfig"]["DnsRecords"].as_array().into_iter().flatten();
        let records = records.filter_map(|record| {
            let kind = match record["Type"].as_str()? {
                "A" => RecordType::A,
                "AAAA" => RecordType::Aaaa,
                "SRV" => RecordType::Srv,
                _ => return None,
            };
            Some((kind, record["TTL"].as_u64()?.try_into().ok()?))
        });
        Ok(Some(NamedService {
            namespace,
            kind,
            name: service["Name"].as_str().unwrap_or_default().into(),
            records: records.collect(),
            is_weighted: service["DnsConfig"]["RoutingPolicy"] == "WEIGHTED",
            has_health: service["HealthCheckCustomConfig"].is_object(),
            origin: Text::EMPTY,
        }))
    }

    /// The name and kind of a namespace of Cloud Map; `None` if there is none.
    pub async fn namespace(&self, arn: &str) -> Result<Option<(Text, NamespaceKind)>, AwsError> {
        let found = self.cloud_map("GetNamespace", "Namespace", arn).await?;
        Ok(found.map(|namespace| {
            let kind = match namespace["Type"].as_str() {
                Some("HTTP") => NamespaceKind::Http,
                Some("DNS_PUBLIC") => NamespaceKind::Public,
                _ => NamespaceKind::Private,
            };
            (namespace["Name"].as_str().unwrap_or_default().into(), kind)
        }))
    }

    /// An object of Cloud Map, which has a name.
    async fn cloud_map(
        &self,
        call: &'static str,
        member: &str,
        arn: &str,
    ) -> Result<Option<Value>, AwsError> {
        const NOT_FOUND: &[&str] = &["ServiceNotFound", "NamespaceNotFound"];
        let get = |id: &str| {
            self.call(Call::new(CLOUD_MAP, call, self.endpoint(CLOUD_MAP), &json!({ "Id": id })))
        };
        // What another account shares is found only by its ARN, which older implementations do not accept.
        let found = match get(last_segment(arn)).await {
            Err(error)
                if arn.starts_with("arn:")
                    && (error.has_code(NOT_FOUND) || error.has_code(super::DENIED)) =>
            {
                get(arn).await
            }
            other => other,
        };
        let body = match found {
            Err(error) if error.has_code(NOT_FOUND) => {
                return Ok(None);
            }
            other => other?,
        };
        let mut response = json_object(call, &body)?;
        match response[member]["Name"].as_str() {
            Some(name) if !name.is_empty() => Ok(Some(response[member].take())),
            _ => Err(AwsError::incomplete(call, format!("{arn} has no name"))),
        }
    }

    /// Waits up to 20 seconds for up to 10 messages.
    pub async fn receive(&self, queue: &Url) -> Result<Vec<Message>, AwsError> {
        const CALL: &str = "ReceiveMessage";
        let parameters = json!({
            "QueueUrl": queue.as_str(), "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20,
            "MessageSystemAttributeNames": ["ApproximateReceiveCount"],
        });
        let response = self.sqs(CALL, queue, &parameters).await?;
        let messages = response["Messages"].as_array().into_iter().flatten().map(|message| {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let receives = text(&message["Attributes"]["ApproximateReceiveCount"]).parse();
            Message {
                body: text(&message["Body"]),
                receipt: text(&message["ReceiptHandle"]),
                // Without a count, a message that cannot be parsed would stay for ever.
                receives: receives.unwrap_or(u32::MAX),
            }
        });
        Ok(messages.collect())
    }

    /// Deletes up to 10 messages. One that SQS fails to delete is received again, which does no harm.
    pub async fn delete(&self, queue: &Url, messages: &[Message]) -> Result<(), AwsError> {
        let entry = |(number, message): (usize, &Message)| json!({ "Id": number.to_string(), "ReceiptHandle": message.receipt });
        let entries: Vec<Value> = messages.iter().enumerate().map(entry).collect();
        let parameters = json!({ "QueueUrl": queue.as_str(), "Entries": entries });
        self.sqs("DeleteMessageBatch", queue, &parameters).await.map(drop)
    }

    async fn sqs(
        &self,
        call: &'static str,
        queue: &Url,
        parameters: &Value,
    ) -> Result<Value, AwsError> {
        let is_regional =
            queue.host_str().is_some_and(|host| host.starts_with(&format!("sqs.{}.", self.region)));
        let url = match is_regional && self.endpoints.is_variant() {
            true => self.endpoint(SQS),
            false => self
                .configured_endpoint(SQS)
                .unwrap_or_else(|| queue.origin().ascii_serialization()),
        };
        json_object(call, &self.call(Call::new(SQS, call, url, parameters)).await?)
    }
}

/// The root of a response, which must have this child.
fn xml(call: &'static str, body: &[u8], child: &str) -> Result<Element, AwsError> {
    let root = Element::parse(body, XML_LIMITS).ok().filter(|root| !root.all(child).is_empty());
    root.ok_or_else(|| AwsError::incomplete(call, format!("the response is no XML with {child}")))
}
