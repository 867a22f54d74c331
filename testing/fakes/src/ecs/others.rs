//! The operations of EC2, load balancers, STS, Cloud Map and SQS.
//!
//! The queue never delays a response, and a message that was not deleted is received again at once.

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::calls::name;
use super::signature::{ROLE_KEY_ID, ROLE_TOKEN, SECRET_ACCESS_KEY};
use super::{Account, Refusal};

/// The service, the operation and the parameters of a form.
pub(super) fn read_form(body: &[u8]) -> (&'static str, String, Value) {
    let text = String::from_utf8_lossy(body).replace('+', " ");
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
    let form: Value = pairs.map(|(key, value)| (decoded(key), decoded(value))).collect();
    let service = match form["Version"].as_str() {
        Some("2016-11-15") => "ec2",
        Some("2015-12-01") => "elasticloadbalancing",
        _ => "sts",
    };
    (service, form["Action"].as_str().unwrap_or_default().to_owned(), form)
}

/// The response to a call with a form.
pub(super) fn xml(account: &Account, operation: &str, form: &Value) -> Result<String, Refusal> {
    let content = match operation {
        "DescribeInstances" => {
            let items = requested_machines(account, form)?.into_iter().filter_map(|id| account.machines.get_key_value(id)).map(|(id, address)| {
                let other = "<networkInterfaceSet><item><privateIpAddress>192.0.2.1</privateIpAddress></item></networkInterfaceSet>";
                let own = format!("<ipAddress>198.51.100.1</ipAddress><privateIpAddress>{address}</privateIpAddress>");
                format!("<item><instancesSet><item><instanceId>{id}</instanceId>{other}{own}</item></instancesSet></item>")
            });
            format!("<reservationSet>{}</reservationSet>", items.collect::<String>())
        }
        "DescribeTargetHealth" if form["TargetGroupArn"].is_string() => {
            let is_empty = name(&form["TargetGroupArn"]) == "empty";
            let targets = if is_empty { &[] } else { account.targets.as_slice() };
            let members = targets.iter().map(|(id, port, state)| {
                let target = format!("<Target><Id>{id}</Id><Port>{port}</Port></Target>");
                format!(
                    "<member>{target}<TargetHealth><State>{state}</State></TargetHealth></member>"
                )
            });
            let all = format!(
                "<TargetHealthDescriptions>{}</TargetHealthDescriptions>",
                members.collect::<String>()
            );
            format!("<DescribeTargetHealthResult>{all}</DescribeTargetHealthResult>")
        }
        "AssumeRole" if form["ExternalId"].as_str() == account.role => format!(
            "<AssumeRoleResult><Credentials><AccessKeyId>{ROLE_KEY_ID}</AccessKeyId>\
             <SecretAccessKey>{SECRET_ACCESS_KEY}</SecretAccessKey><SessionToken>{ROLE_TOKEN}</SessionToken>\
             <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult>"
        ),
        _ => return Err(("InvalidAction", format!("{operation} is unknown or lacks a parameter"))),
    };
    Ok(format!(
        "<?xml version=\"1.0\"?>\n<{operation}Response xmlns=\"urn:fake\">{content}</{operation}Response>"
    ))
}

/// The ids in a call of `DescribeInstances`. Unlike a filter, `InstanceId` refuses unknown instances, but it works
/// while another zone is disrupted.
fn requested_machines<'f>(account: &Account, form: &'f Value) -> Result<Vec<&'f str>, Refusal> {
    let ids = numbered(form, "InstanceId");
    if account.disrupted.iter().any(|id| ids.is_empty() || ids.contains(&id.as_str())) {
        return Err(("InternalError", "a zone is disrupted".to_owned()));
    }
    if let Some(id) = ids.iter().find(|id| !account.machines.contains_key(**id)) {
        return Err(("InvalidInstanceID.NotFound", format!("there is no instance {id}")));
    }

    Ok(if form["Filter.1.Name"] == "instance-id" { numbered(form, "Filter.1.Value") } else { ids })
}

/// The values of `NAME.1`, `NAME.2` and so on.
fn numbered<'f>(form: &'f Value, name: &str) -> Vec<&'f str> {
    (1..).map_while(|number| form[format!("{name}.{number}")].as_str()).collect()
}

/// The response to a call with JSON.
pub(super) fn json(
    account: &mut Account,
    operation: &str,
    input: &Value,
) -> Result<Value, Refusal> {
    let found = |member: &str, code| match account.cloud_map.get(name(&input["Id"])).filter(|it| {
        it["ResourceOwner"].as_str().is_none_or(|owner| input["Id"].to_string().contains(owner))
    }) {
        Some(object) => Ok(json!({ member: object })),
        None => Err((code, input["Id"].to_string())),
    };
    match operation {
        "GetService" => found("Service", "ServiceNotFound"),
        "GetNamespace" => found("Namespace", "NamespaceNotFound"),
        "ReceiveMessage" => {
            let most = input["MaxNumberOfMessages"].as_u64().unwrap_or(1) as usize;
            let messages = account.queue.iter_mut().take(most).map(|(receipt, (body, receives))| {
                *receives += 1;
                let attributes = json!({ "ApproximateReceiveCount": receives.to_string() });
                json!({ "Body": body, "ReceiptHandle": receipt.to_string(), "Attributes": attributes })
            });
            let messages: Vec<Value> = messages.collect();
            Ok(if messages.is_empty() { json!({}) } else { json!({ "Messages": messages }) })
        }
        "DeleteMessageBatch" => {
            let entries = input["Entries"].as_array().into_iter().flatten();
            for receipt in entries.filter_map(|entry| entry["ReceiptHandle"].as_str()?.parse().ok())
            {
                account.queue.remove(&receipt);
            }
            Ok(json!({ "Successful": [], "Failed": [] }))
        }
        _ => Err(("UnknownOperationException", operation.to_owned())),
    }
}
