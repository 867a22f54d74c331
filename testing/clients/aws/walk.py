"""Uses every operation of Cloud Map with boto3, in JSON and in CBOR, against a server that verifies signatures.

The environment has the endpoint and the credentials. The first failure ends the program.
"""

import datetime
from collections.abc import Callable
from typing import Any
from unittest import mock

import boto3
import botocore.exceptions
import botocore.session
from botocore import UNSIGNED
from botocore.config import Config

Client = Any


def client(protocol: str = "json", region: str = "us-east-1", **more: Any) -> Client:
    """A client that speaks this protocol: botocore selects one of those in the service model."""
    core = botocore.session.get_session()
    model = core.get_component("data_loader").load_service_model("servicediscovery", "service-2")
    model["metadata"].update(protocol=protocol, protocols=[protocol])
    return boto3.Session(botocore_session=core).client("servicediscovery", region_name=region, **more)


def fails(code: str, call: Callable[..., Any], **parameters: Any) -> dict[str, Any]:
    try:
        call(**parameters)
    except botocore.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] == code, error.response
        return dict(error.response)
    raise AssertionError(f"{call} succeeded instead of {code}")


def done(api: Client, response: dict[str, Any]) -> dict[str, str]:
    """The targets of an operation, which must have succeeded."""
    operation = api.get_operation(OperationId=response["OperationId"])["Operation"]
    assert operation["Status"] == "SUCCESS", operation
    age = datetime.datetime.now(datetime.UTC) - operation["CreateDate"]
    assert abs(age) < datetime.timedelta(hours=1), operation
    return dict(operation["Targets"])


def namespaces(api: Client) -> list[str]:
    soa = {"DnsProperties": {"SOA": {"TTL": 30}}}
    http = done(api, api.create_http_namespace(Name="api", Description="für alle <&>"))["NAMESPACE"]
    private = done(api, api.create_private_dns_namespace(Name="shop.local", Vpc="vpc-1", Properties=soa))["NAMESPACE"]
    public = done(api, api.create_public_dns_namespace(Name="Shop.example"))["NAMESPACE"]
    assert api.get_namespace(Id=http)["Namespace"]["Description"] == "für alle <&>"
    assert fails("NamespaceAlreadyExists", api.create_http_namespace, Name="api")["NamespaceId"] == http
    done(api, api.update_http_namespace(Id=http, Namespace={"Description": "new"}))
    done(api, api.update_private_dns_namespace(Id=private, Namespace={"Description": "new"}))
    done(api, api.update_public_dns_namespace(Id=public, Namespace={"Description": "new", "Properties": soa}))
    listed = list(api.get_paginator("list_namespaces").paginate(PaginationConfig={"PageSize": 2}).search("Namespaces"))
    assert [(one["Id"], one["Description"]) for one in listed] == [(one, "new") for one in (http, private, public)]
    assert [one["Properties"]["DnsProperties"]["SOA"] for one in listed] == [{}, {"TTL": 30}, {"TTL": 30}], listed
    return [http, private, public]


def instances(api: Client, service: str) -> None:
    for number in range(3):
        attributes = {"AWS_INSTANCE_IPV4": f"10.0.0.{number}", "AWS_INSTANCE_PORT": "80"}
        targets = done(api, api.register_instance(ServiceId=service, InstanceId=f"i{number}", Attributes=attributes))
        assert targets.keys() == {"INSTANCE", "SERVICE", "ROUTE_53_CHANGE_ID"}, targets
    assert api.get_instance(ServiceId=service, InstanceId="i2")["Instance"]["Attributes"] == attributes
    pages = api.get_paginator("list_instances").paginate(ServiceId=service, PaginationConfig={"PageSize": 2})
    assert list(pages.search("Instances[].Id")) == ["i0", "i1", "i2"]
    api.update_instance_custom_health_status(ServiceId=service, InstanceId="i0", Status="UNHEALTHY")
    status = api.get_instances_health_status(ServiceId=service, Instances=["i0", "i1"])["Status"]
    assert status == {"i0": "UNHEALTHY", "i1": "HEALTHY"}, status
    found = api.discover_instances(NamespaceName="shop.local", ServiceName="web")
    assert sorted(one["InstanceId"] for one in found["Instances"]) == ["i1", "i2"] and found["InstancesRevision"] == 3
    fails("ResourceInUse", api.delete_service, Id=service)
    for number in range(3):
        done(api, api.deregister_instance(ServiceId=service, InstanceId=f"i{number}"))
    fails("InstanceNotFound", api.deregister_instance, ServiceId=service, InstanceId="i0")
    assert api.discover_instances_revision(NamespaceName="shop.local", ServiceName="web")["InstancesRevision"] == 6


def tags_and_attributes(api: Client, arn: str) -> None:
    api.tag_resource(ResourceARN=arn, Tags=[{"Key": "b", "Value": ""}, {"Key": "a", "Value": "1"}])
    api.untag_resource(ResourceARN=arn, TagKeys=["first", "unknown"])
    assert [tag["Key"] for tag in api.list_tags_for_resource(ResourceARN=arn)["Tags"]] == ["b", "a"]
    many = [{"Key": str(number), "Value": ""} for number in range(49)]
    assert fails("TooManyTagsException", api.tag_resource, ResourceARN=arn, Tags=many)["ResourceName"] == arn
    fails("ResourceNotFoundException", api.list_tags_for_resource, ResourceARN=arn.replace(":1234", ":9999"))
    api.update_service_attributes(ServiceId=arn, Attributes={"x": "1", "y": "2"})
    api.delete_service_attributes(ServiceId=arn, Attributes=["x", "unknown"])
    thirty = {str(number): "" for number in range(30)}
    fails("ServiceAttributesLimitExceededException", api.update_service_attributes, ServiceId=arn, Attributes=thirty)
    assert api.get_service_attributes(ServiceId=arn)["ServiceAttributes"]["Attributes"] == {"y": "2"}


def walk(protocol: str, content_type: str) -> None:
    api, called = client(protocol), set()

    def note(model: Any, http_response: Any, **_: Any) -> None:
        assert http_response.headers["content-type"] == content_type, http_response.headers
        called.add(model.name)

    api.meta.events.register("after-call", note)
    made = namespaces(api)
    dns = {"DnsRecords": [{"Type": "A", "TTL": 60}, {"Type": "SRV", "TTL": 60}]}
    web = {"Name": "web", "NamespaceId": made[1], "DnsConfig": dns, "HealthCheckCustomConfig": {}}
    service = api.create_service(**web, Tags=[{"Key": "first", "Value": "1"}])["Service"]
    assert fails("ServiceAlreadyExists", api.create_service, **web)["ServiceArn"] == service["Arn"]
    assert api.get_service(Id=service["Arn"])["Service"] == service
    assert [one["Id"] for one in api.list_services()["Services"]] == [service["Id"]]
    done(api, api.update_service(Id=service["Id"], Service={"DnsConfig": dns}))
    instances(api, service["Id"])
    tags_and_attributes(api, service["Arn"])
    elsewhere = fails("ServiceNotFound", client(protocol, "eu-west-1").get_service, Id=service["Id"])
    assert elsewhere["Error"]["Message"].endswith("it is in us-east-1"), elsewhere
    assert len(api.list_operations(Filters=[{"Name": "SERVICE_ID", "Values": [service["Id"]]}])["Operations"]) >= 7
    fails("ResourceInUse", api.delete_namespace, Id=made[1])
    api.delete_service(Id=service["Id"])
    for namespace in made:
        done(api, api.delete_namespace(Id=namespace))
    assert api.list_namespaces()["Namespaces"] == [] and api.list_operations()["Operations"] == []
    assert called == set(api.meta.service_model.operation_names), called


def signatures() -> None:
    def with_key(key: str, secret: str, token: str | None = None) -> Client:
        return client(aws_access_key_id=key, aws_secret_access_key=secret, aws_session_token=token)

    with_key("VALID", "s", "t").list_services()
    fails("InvalidSignatureException", with_key("VALID", "wrong", "t").list_services)
    fails("UnrecognizedClientException", with_key("UNKNOWN", "s").list_services)
    fails("ExpiredTokenException", with_key("EXPIRED", "s", "t").list_services)
    fails("MissingAuthenticationTokenException", client(config=Config(signature_version=UNSIGNED)).list_services)
    once = client(config=Config(retries={"total_max_attempts": 1}))
    with mock.patch("botocore.auth.get_current_datetime", return_value=datetime.datetime(2020, 1, 1)):
        late = fails("InvalidSignatureException", once.list_services)
    assert late["Error"]["Message"].startswith("Signature expired: 20200101T000000Z"), late


walk("json", "application/x-amz-json-1.1")
walk("smithy-rpc-v2-cbor", "application/cbor")
signatures()
print("walked through")
