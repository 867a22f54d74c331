//! Changes of zones: those of their VPCs are made, all others are refused, as on AWS.

use super::error::{self, bad_request, invalid, managed, not_found};
use super::input::{Input, Zone};
use super::zones::MAX_VPCS;
use super::{Output, timestamp};
use catalog::acl::Access;
use catalog::cloud_map::Change;
use http::StatusCode;
use model::Text;
use model::cloud_map::{Operation, Vpc};
use rutter_http::problem::Problem;

/// The most characters of the id of a VPC, of its region, and of a comment.
const MAX_ID: usize = 1024;
const MAX_REGION: usize = 64;
const MAX_COMMENT: usize = 256;

/// GetChange. DNS serves a change before it is acknowledged, so it is never pending.
pub fn get(input: &Input) -> Output {
    let id = input.in_path(0);
    let directory = input.directory()?;
    let is_seen = |operation: &Operation| {
        let namespace = directory.namespace(&operation.namespace);
        namespace.is_none_or(|it| input.auth.sees_namespace(&it.name))
    };

    let operation = directory.change(id).filter(|it| is_seen(it)).ok_or_else(|| {
        not_found("NoSuchChange", format!("Could not find resource with ID: {id}"))
    })?;
    Ok(describe(input, operation, None))
}

/// ChangeResourceRecordSets, DeleteHostedZone and UpdateHostedZoneComment, whatever their bodies are.
pub fn refuse(input: &Input) -> Output {
    let zone = input.zone(input.in_path(0))?;
    Err(managed(
        &format!("hostedzone/{}", zone.hosted.id),
        &input.settings.namespace_arn(zone.namespace),
    ))
}

/// AssociateVPCWithHostedZone.
pub async fn associate(input: Input) -> Output {
    let zone = input.zone(input.in_path(0))?;
    let (vpc, comment) = parameters(&input, zone)?;
    if !zone.is_private() {
        let text = format!("The hosted zone {} is public and cannot have a VPC", zone.hosted.id);
        return Err(bad_request("PublicZoneVPCAssociation", text));
    }
    if zone.hosted.vpcs.len() >= MAX_VPCS {
        let text = format!("A hosted zone can have at most {MAX_VPCS} VPCs");
        return Err(bad_request("LimitsExceeded", text));
    }
    let change = Change::AssociateVpc(zone.namespace.id.clone(), vpc);
    change_vpcs(&input, zone, change, comment.as_deref()).await
}

/// DisassociateVPCFromHostedZone.
pub async fn disassociate(input: Input) -> Output {
    let zone = input.zone(input.in_path(0))?;
    let (vpc, comment) = parameters(&input, zone)?;
    let change = Change::DisassociateVpc(zone.namespace.id.clone(), vpc);
    change_vpcs(&input, zone, change, comment.as_deref()).await
}

/// Makes a change of a zone. Returns the id of its operation; empty if it has none.
pub async fn write(input: &Input, zone: Zone<'_>, change: Change) -> Result<Text, Problem> {
    let Input { call, auth, .. } = input;
    let namespace = zone.namespace.name.as_str();

    if !auth.is_confined() {
        Problem::unless(auth.operator_write(), "operator:write", namespace)?;
    } else if !auth.is_granted_namespace(namespace, Access::Write) {
        return Err(error::outside_of_key(namespace));
    }

    let outcome = call.propose(call.here(), auth, vec![change.into()]).await?;
    crate::id_of(outcome)?.map_err(|rejection| error::rejected(&rejection, zone))
}

async fn change_vpcs(
    input: &Input,
    zone: Zone<'_>,
    change: Change,
    comment: Option<&str>,
) -> Output {
    let id = write(input, zone, change).await?;
    let view = input.call.here().reader.view();
    let operation = view.cloud_map(input.auth.tenant()).ok().and_then(|all| all.operation(&id));
    let operation = operation.ok_or_else(|| {
        let text = "The change was made, but its id is not known here yet".to_owned();
        Problem::Own { status: StatusCode::INTERNAL_SERVER_ERROR, code: "InternalFailure", text }
    })?;
    Ok(describe(input, operation, comment))
}

/// The VPC and the comment of a request. The region is that of the zone unless one is given.
fn parameters(input: &Input, zone: Zone<'_>) -> Result<(Vpc, Option<String>), Problem> {
    let request = input.document()?;
    let vpc = request.child("VPC").ok_or_else(|| invalid("The element VPC is required"))?;
    let is_word = |text: &str, most| {
        (1..=most).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let id = vpc.text_of("VPCId").filter(|id| is_word(id, MAX_ID));
    let id = id.ok_or_else(|| bad_request("InvalidVPCId", "The VPC ID is invalid."))?;
    let region = vpc.text_of("VPCRegion").unwrap_or(&zone.namespace.region);
    if !is_word(region, MAX_REGION) {
        return Err(invalid("VPCRegion is not the name of a region"));
    }
    let comment = request.text_of("Comment");
    if comment.is_some_and(|comment| comment.chars().count() > MAX_COMMENT) {
        return Err(invalid(format!("Comment must have at most {MAX_COMMENT} characters")));
    }
    Ok((Vpc { id: id.into(), region: region.into() }, comment.map(str::to_owned)))
}

fn describe(input: &Input, operation: &Operation, comment: Option<&str>) -> Vec<u8> {
    input.respond(|out| {
        out.element("ChangeInfo", |out| {
            out.text(
                "Id",
                format_args!("/change/{}", operation.change.as_deref().unwrap_or_default()),
            );
            out.text("Status", "INSYNC");
            out.text("SubmittedAt", timestamp(operation.created.0.cast_signed()));
            out.optional("Comment", comment);
        });
    })
}
