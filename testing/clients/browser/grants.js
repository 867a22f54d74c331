// The chapter of `page.js` about the roles and grants of nodes.
"use strict";

const assert = require("assert");
const { MARKUP, api, isAccessible, origin, picture, register, sees, seesAsText } = require("./steps.js");

/** @typedef {any} Page */

/** Opens a view with a token. @type {(page: Page, token: string | undefined, path: string) => Promise<void>} */
async function open(page, token, path) {
  await page.goto(`${origin}/ui/#/${path}`);
  await page.evaluate(`sessionStorage.setItem("token", ${JSON.stringify(token)})`);
  await page.reload();
}

/** @type {(page: Page, node: string) => Page} */
const row = (page, node) => page.getByRole("row").filter({ has: page.getByRole("link", { name: node, exact: true }) });

module.exports = {
  /** @param {Page} page */
  async grants(page) {
    const own = JSON.parse(await api("GET", "agent/self")).Config.NodeName;
    for (const node of [1, 2]) await register("web", node, "passing");

    const Rules = `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }`;
    await api("PUT", "acl/policy", { Name: "reader", Rules });
    const reader = JSON.parse(await api("PUT", "acl/token", { Policies: [{ Name: "reader" }] })).SecretID;

    await open(page, reader, "nodes");
    await sees(row(page, own), /^server$/);
    await sees(row(page, own), "Hidden: needs acl:read");
    await open(page, reader, `nodes/${own}`);
    await sees(page, "Hidden: needs acl:read");

    await open(page, process.env.ROOT_TOKEN, "nodes");
    await sees(row(page, own), "Not recorded");
    await sees(row(page, "host-1"), "no agent");

    // A development agent admits no machines, and no real name contains markup.
    const agent = { Role: "agent", Status: "alive", Services: [], Policies: [], LoadBalancer: false, HasRecord: true };
    const json = [
      { ...agent, Name: "HOST-1", Services: ["web", MARKUP], Policies: [MARKUP], LoadBalancer: true },
      { ...agent, Name: "host-2" },
      { ...agent, Name: "host-2", Role: "operator", Status: "active" },
    ];
    await page.route(/\/v1\/rutter\/nodes\?/, (/** @type {any} */ route) => route.fulfill({ json }));
    await page.reload();
    await seesAsText(page, row(page, "host-1"), ["service ", "policy "]);
    await sees(row(page, "host-2"), "Only its own node");
    assert.equal(await page.getByText("operator").count(), 0, "a laptop is not the node of the same name");
    await isAccessible(page, "the nodes");
    if (picture) await page.screenshot({ path: `${picture}-grants-list.png` });

    await page.getByRole("link", { name: "host-1" }).click();
    await sees(page, "Datacenter");
    for (const text of [/^agent$/, "service web", "load balancer"]) await sees(page.locator(".node"), text);
    await seesAsText(page, page, ["service ", "policy "]);
    if (picture) await page.screenshot({ path: `${picture}-grants-node.png` });

    await page.setViewportSize({ width: 320, height: 800 });
    await isAccessible(page, "a node on a phone");
  },
};
