// Compares `responses.d.ts` with the responses of a running agent.
//
//     ROOT_TOKEN=SECRET node check.js HOST:PORT
//
// The agent must be new, deny by default, and have a failing source and a proxy without a token. Every declared field must
// occur in some response: otherwise an optional field could be renamed unnoticed.
"use strict";

const assert = require("assert");
const fs = require("fs");
const path = require("path");

/**
 * The fields that one healthy agent does not send, each with a pattern that finds it in the Rust source instead.
 * @type {Record<string, [string, RegExp]>}
 */
const NOT_PROVOKED = {
  "ExplainedInstance.Held": ["../src/why/types.rs", /\bheld: Option<HoldShape>/],
  "HealthFinding.Text": ["../src/health.rs", /"Text": /],
  "Hold.Text": ["../src/why/types.rs", /struct HoldShape \{[^}]*\btext: String/],
  "Source.RunsOn": ["../src/sources.rs", /struct SourceShape[^}]*\bruns_on: /],
  "Token.AuthMethod": ["../../consul-api/src/acl/shape.rs", /"AuthMethod"/],
  "Why.MoreUnsynced": ["../src/why/types.rs", /\bmore_unsynced: usize/],
  "Why.Warnings": ["../src/why/types.rs", /\bwarnings: Vec<String>/],
};

/** What is appended to a path for each of its requests. Other paths are requested once. @type {Record<string, string[]>} */
const VARIANTS = {
  "acl/policy/": ["name/reader"],
  "kv/": ["lock", "?keys"],
  "rutter/instances": ["?node=host", "?service=web&id=web", "?service=socket&id=socket", "?service=gateway&id=gateway"],
  "rutter/labels/": ["services?name=web", "services?word=web"],
  "rutter/overview/": ["services", "nodes"],
  "rutter/trend": ["?service=web"],
  "rutter/why/": ["@host", "?service=web&passing", "?service=webb", "?service=gone", "?service=local&passing"],
  "session/node/": ["host"],
};

/** @typedef {{ name: string, isOptional: boolean, type: string }} Field */

const readFile = (/** @type {string} */ name) => fs.readFileSync(path.join(__dirname, name), "utf8");

/** @type {(line: string) => Field} */
function parseField(line) {
  const match = /^\s*"?([\w/-]+)"?(\??): (.+);$/.exec(line);
  assert.ok(match, `responses.d.ts: expected a field: ${line}`);
  return { name: match[1], isOptional: match[2] === "?", type: match[3] };
}

function parseInterfaces() {
  const text = readFile("responses.d.ts").replace(/\/\*.*?\*\//gs, "");
  /** @type {Record<string, { base?: string, fields: Field[] }>} */
  const parsed = {};
  for (const [, name, base, body] of text.matchAll(/interface (\w+)(?: extends (\w+))? \{(.*?)\}/gs)) {
    const lines = body.split("\n").filter((line) => line.trim());
    parsed[name] = { base, fields: lines.map(parseField) };
  }
  return parsed;
}

const interfaces = parseInterfaces();

/** The fields that some response has had, as `Interface.Field`. @type {Set<string>} */
const seen = new Set();

/** How a value differs from a type; `at` names the value. @type {(value: any, type: string, at: string) => string[]} */
function differences(value, type, at) {
  if (type.includes(" | ")) {
    const results = type.split(" | ").map((alternative) => differences(value, alternative, at));
    return results.find((result) => result.length === 0) ?? results[0];
  }

  const mismatch = [`${at}: expected ${type}, found ${JSON.stringify(value)}`];
  if (type === "unknown" || type === (value === null ? "null" : typeof value)) return [];
  if (value === null || typeof value !== "object") return mismatch;

  if (Array.isArray(value)) {
    if (type.endsWith("[]")) return value.flatMap((item) => differences(item, type.slice(0, -2), `${at}[]`));
    if (!type.startsWith("[")) return mismatch;
    const members = type.slice(1, -1).split(", ");
    return members.flatMap((member, index) => differences(value[index], member, `${at}[${index}]`));
  }

  const record = /^Record<string, (.+)>$/.exec(type);
  if (record) return Object.values(value).flatMap((item) => differences(item, record[1], `${at}.*`));
  if (!interfaces[type]) return mismatch;

  const { base, fields } = interfaces[type];
  const found = base ? differences(value, base, at) : [];
  for (const field of fields) {
    if (field.isOptional && !(field.name in value)) continue;
    seen.add(`${type}.${field.name}`);
    found.push(...differences(value[field.name], field.type, `${at}.${field.name}`));
  }
  return found;
}

/** @type {(method: string, target: string, body?: object) => Promise<any>} */
async function request(method, target, body) {
  const headers = { "X-Consul-Token": process.env.ROOT_TOKEN ?? "" };
  const response = await fetch(`http://${process.argv[2]}/v1/${target}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${target}: ${response.status} ${text}`);
  return text && JSON.parse(text);
}

/** Stores objects that have the optional fields. */
async function populate() {
  const grants = {
    Policies: [{ Name: "reader" }],
    ServiceIdentities: [{ ServiceName: "web" }],
    NodeIdentities: [{ NodeName: "host", Datacenter: "dc1" }],
    TemplatedPolicies: [{ TemplateName: "builtin/service", TemplateVariables: { Name: "web" } }],
  };
  await request("PUT", "acl/policy", { Name: "reader", Rules: 'operator = "read"', Datacenters: ["dc1"] });
  await request("PUT", "acl/role", { Name: "team", ...grants });
  await request("PUT", "acl/token", { Roles: [{ Name: "team" }], ExpirationTTL: "1h", ...grants });

  const register = (/** @type {object} */ fields) =>
    request("PUT", "catalog/register", { Node: "host", Address: "127.0.0.1", ...fields });
  await register({
    Service: {
      Service: "web",
      Ports: [{ Name: "http", Port: 80, Default: true }],
      TaggedAddresses: { lan: { Address: "127.0.0.1", Port: 80 } },
    },
    Checks: [
      { Name: "disk", Status: "passing" },
      { Name: "alive", ServiceID: "web", Status: "passing" },
      { Name: "ready", ServiceID: "web", Status: "critical", Output: "refused" },
    ],
  });
  await register({ Service: { Service: "socket", SocketPath: "/run/web.sock" } });
  await register({ Service: { Service: "gateway", Kind: "mesh-gateway", Port: 443 } });
  await register({ Service: { Service: "gone" } });
  await request("PUT", "catalog/deregister", { Node: "host", ServiceID: "gone" });
  await request("PUT", "agent/service/register", { Name: "local", Check: { TTL: "1h" } });

  const session = await request("PUT", "session/create", {
    Node: "host",
    NodeChecks: ["disk"],
    ServiceChecks: [{ ID: "alive" }],
  });
  await request("PUT", `kv/lock?acquire=${session.ID}`, {});
}

/** Reads every path, and returns what contradicts the types. */
async function compare() {
  const faults = [];
  for (const { name, type } of interfaces.Reads.fields) {
    for (const variant of VARIANTS[name] ?? [""]) {
      faults.push(...differences(await request("GET", name + variant), type, name + variant));
    }
    seen.add(`Reads.${name}`);
  }

  for (const [field, [file, definition]] of Object.entries(NOT_PROVOKED)) {
    if (definition.test(readFile(file))) seen.add(field);
  }
  for (const [type, { fields }] of Object.entries(interfaces)) {
    const unseen = fields.filter(({ name }) => !seen.has(`${type}.${name}`));
    faults.push(...unseen.map(({ name }) => `no response has ${type}.${name}`));
  }
  return [...new Set(faults)];
}

async function main() {
  await populate();

  // The agent reads its source and syncs its own service in the background.
  const deadline = Date.now() + 20_000;
  let faults = await compare();
  while (faults.length > 0 && Date.now() < deadline) {
    await new Promise((resolve) => setTimeout(resolve, 250));
    faults = await compare();
  }
  assert.ok(faults.length === 0, `responses.d.ts differs from the agent's responses:\n${faults.join("\n")}`);
}

void main();
