// Fires an event at one agent and waits for it at another, with the npm package `consul`.
//
//     node neighbours.js HOST:PORT HOST:PORT
"use strict";

const assert = require("assert");
// @ts-ignore: the package is not installed for the type check.
const Consul = require("consul");

/** @type {(address: string) => any} */
function connect(address) {
  const [host, port] = address.split(":");
  return new Consul({ host, port: Number(port) });
}

async function main() {
  const [one, other] = process.argv.slice(2).map(connect);
  const fired = await one.event.fire("node", "v1");
  // The index of an empty list is 1.
  const rows = await other.event.list({ name: "node", index: "1", wait: "60s" });
  assert.deepStrictEqual([rows.length, rows[0].ID, rows[0].Payload], [1, fired.ID, "v1"]);
  console.log("walked through");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
