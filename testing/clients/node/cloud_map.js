// Registers and discovers instances of Cloud Map with the AWS SDK for JavaScript.
//
// The environment has the endpoint and the credentials. The first failure ends the program.
"use strict";

const assert = require("assert");
// @ts-ignore: the package is not installed for the type check.
const { ServiceDiscovery, paginateListInstances } = require("@aws-sdk/client-servicediscovery");

/** @returns {Promise<void>} */
async function main() {
  const api = new ServiceDiscovery({ disableHostPrefix: true });
  const { OperationId } = await api.createPrivateDnsNamespace({ Name: "shop.local", Vpc: "vpc-1" });
  const { Operation, $metadata } = await api.getOperation({ OperationId });
  assert.equal(Operation.Status, "SUCCESS");
  assert.ok(Operation.CreateDate instanceof Date && $metadata.requestId);
  const web = { Name: "web", NamespaceId: Operation.Targets.NAMESPACE, HealthCheckCustomConfig: {} };
  const ServiceId = (await api.createService(web)).Service.Id;
  await assert.rejects(api.createService(web), { name: "ServiceAlreadyExists", ServiceId });

  const ids = ["a", "b", "c"];
  await Promise.all(ids.map((id) => api.registerInstance({ ServiceId, InstanceId: id, Attributes: { id } })));
  const listed = [];
  for await (const page of paginateListInstances({ client: api, pageSize: 2 }, { ServiceId })) {
    listed.push(...page.Instances.map((/** @type {{ Id: string }} */ one) => one.Id));
  }
  assert.deepEqual(listed.sort(), ids);
  await api.updateInstanceCustomHealthStatus({ ServiceId, InstanceId: "b", Status: "UNHEALTHY" });
  const found = await api.discoverInstances({ NamespaceName: "shop.local", ServiceName: "web", HealthStatus: "UNHEALTHY" });
  const instance = { InstanceId: "b", NamespaceName: "shop.local", ServiceName: "web", HealthStatus: "UNHEALTHY" };
  assert.deepEqual(found.Instances, [{ ...instance, Attributes: { id: "b" } }]);
  await assert.rejects(api.deleteService({ Id: ServiceId }), { name: "ResourceInUse" });

  // The SDK corrects a clock that is an hour behind by the date of the first response, and tries again.
  const late = new ServiceDiscovery({ systemClockOffset: -3_600_000 });
  assert.equal((await late.listServices({})).Services.length, 1);
  const wrong = new ServiceDiscovery({ credentials: { accessKeyId: "AKIDEXAMPLE", secretAccessKey: "wrong" } });
  await assert.rejects(wrong.listServices({}), { name: "InvalidSignatureException" });
  console.log("walked through");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
