// The chapters of `page.js` about the first view, and about the names of a service.
"use strict";

const assert = require("assert");
const { execSync } = require("child_process");
const { MARKUP, api, copied, enter, isAccessible, opened, origin, picture, register, sees, seesAsText, tab } = require("./steps.js");

/** @typedef {any} Page */

/** These sort last by name, so only their health can bring them to the first screen. */
const DOWN = ["search", "shipping", "tax", "tracking", "uploads", "users", "vouchers", "wishlist"];

/** Runs a command line in which `rutter` is the program under test. @type {(command: string) => string} */
const shell = (command) => execSync(`rutter() { "$RUTTER" "$@"; }; ${command}`, {
  encoding: "utf8",
  env: { ...process.env, CONSUL_HTTP_TOKEN: process.env.ROOT_TOKEN },
});

/** @type {(page: Page) => Page} */
const summary = (page) => page.getByRole("region", { name: "Summary" });

/** Makes the page read its view now instead of at its next poll. @type {(page: Page) => Promise<void>} */
const refresh = (page) => page.evaluate(`dispatchEvent(new Event("rutter:changed"))`);

/** Checks a view on a dark phone. For pictures, it also shows it on a light laptop. @type {(page: Page, name: string) => Promise<void>} */
async function inspect(page, name) {
  if (picture) await page.screenshot({ path: `${picture}-${name}-light.png` });

  const size = page.viewportSize();
  await page.setViewportSize({ width: 320, height: 800 });
  await page.evaluate(`document.documentElement.dataset.theme = "dark"`);
  await isAccessible(page, name);
  if (picture) await page.screenshot({ path: `${picture}-${name}-dark.png` });

  await page.setViewportSize(size);
  await page.evaluate(`document.documentElement.dataset.theme = "light"`);
}

/** With `consul`, there are then 300 services: 8 are down, and 2 are degraded. */
async function registerServices() {
  for (const name of DOWN) await register(name, 1, "critical");
  await register("payments", 1, "passing");
  await register("payments", 2, "critical");
  await register("orders", 1, "warning");

  const healthy = Array.from({ length: 289 }, (_, at) => ({
    Service: { Verb: "set", Node: "host-2", Service: { ID: `app-${at}`, Service: `app-${at}`, Port: 80 } },
  }));
  while (healthy.length) await api("PUT", "txn", healthy.splice(0, 100));
}

/** Shows states that a single healthy server does not get into. @type {(page: Page, status: object) => Promise<void>} */
async function showsFaults(page, status) {
  const Findings = [1, 2, 3, 4].map((at) => ({ Kind: "disk", Urgency: "problem", Cause: `cause ${at}${MARKUP}`, Remedy: "run `df`" }));
  const Unseen = [{ Part: "backup", Reason: "no-leader", Text: "no server responds" }];
  await page.route("**/v1/rutter/status*", (/** @type {any} */ route) => route.fulfill({ json: { ...status, Leader: null, LastBackup: null, Findings, Silenced: 2, Unseen } }));
  await refresh(page);
  await summary(page).getByText("1 more finding").click();
  await seesAsText(page, summary(page), ["cause 1", "cause 4"]);
  for (const text of ["No leader", "Remedy: run df", "2 silenced findings", "no server responds", "Unknown"]) await sees(summary(page), text);
  if (picture) await inspect(page, "faults");

  await page.route("**/v1/rutter/status*", (/** @type {any} */ route) => route.fulfill({ status: 503, body: "too busy" }));
  await refresh(page);
  await sees(summary(page), "The status is unknown: too busy");
  await register("later", 1, "critical");
  await sees(page.getByRole("table"), "later");
}

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  async summary(page) {
    await page.goto(origin);
    for (const text of ["Nothing needs attention", "ACLs off", "None known"]) await sees(summary(page), text);
    assert.equal(await page.getByLabel("SecretID").isVisible(), false);
    if (picture) await inspect(page, "empty");

    await registerServices();
    await api("GET", "snapshot");
    for (const text of ["8 of 300 services are down", "2 degraded", / ago$/]) await sees(summary(page), text);
    await sees(page, /^300 services$/);
    const names = page.locator("td:first-child");
    assert.deepEqual((await names.allInnerTexts()).slice(0, 11), [...DOWN, "payments", "orders", "app-0"]);
    const last = await names.nth(DOWN.length - 1).boundingBox();
    assert.ok(last.y + last.height <= page.viewportSize().height, "all services that are down are on the first screen");
    await inspect(page, "status");

    // Its exit status says that something needs attention.
    const status = JSON.parse(shell(`rutter status -http-addr=${origin} -format=json || true`));
    for (const text of [status.Leader.Name, status.Members.Versions[0].Version, `${status.Services.Instances} instances`]) {
      await sees(summary(page), text);
    }
    await showsFaults(page, status);

    shell(`rutter operator silence -http-addr=${origin} -reason=intended no-tolerance`);
    await page.getByRole("link", { name: "Cluster" }).click();
    await sees(page, /Silenced: no-tolerance.*intended/);
  },

  async crash(page) {
    await api("PUT", "agent/service/register", { Name: "web", Port: 8080 });
    shell(`rutter run -http-addr=${origin} -name=web -id=web-2 -min-healthy=3 -- sh -c 'exit 7' || true`);

    await page.goto(origin);
    await sees(page, "Too few healthy instances: web");
    await inspect(page, "minimum");

    await page.getByRole("link", { name: "web", exact: true }).first().click();
    await sees(page, "Too few instances: 1 healthy, minimum 3");
    await sees(page, /Last crash: web-2 on \S+ exited with status 7/);
    await tab(page, "Time line");
    await sees(page, "the program exited with status 7");
    await inspect(page, "crash");
  },

  // The server has ACLs and xDS.
  async firstService(page) {
    await page.goto(origin);
    for (const text of ["Enter your token", "This summary is incomplete", "No service to show"]) await sees(page, text);
    assert.doesNotMatch(await page.content(), /Nothing needs attention|Register your first/, "hidden is neither healthy nor absent");
    await inspect(page, "login");

    await page.getByLabel("SecretID").fill("wrong");
    await page.keyboard.press("Enter");
    await sees(page, "The token is not accepted");
    await enter(page, page, process.env.ROOT_TOKEN ?? "");
    await sees(page, "Register your first service");
    await page.getByText("Enter your token").waitFor({ state: "hidden" });

    shell(await copied(page, page, "command"));
    await page.getByText("Register your first service").waitFor({ state: "detached" });
    await page.getByRole("link", { name: "web", exact: true }).click();
    await tab(page, "Names and ports");

    const Meta = { VIP_0: "10.1.2.3:80", HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "shop.example", HAPROXY_0_PATH: "/cart" };
    await api("PUT", "rutter/service-ports/web?port=22001");
    await api("PUT", "agent/service/register", { Name: "web", ID: "down", Port: 8081, Tags: ["v2"], Meta, Check: { TTL: "1h" } });
    const panel = page.getByRole("region", { name: "Names and ports" });
    await sees(panel, "shop.example");
    const rows = (await panel.locator("tbody tr").allInnerTexts()).map((/** @type {string} */ row) => row.replace(/\s+/g, " ").trim());
    assert.deepEqual(rows, [
      "DNS web.service.consul 8080, 8081",
      "DNS v2.web.service.consul 8081",
      "Service port 22001",
      "Virtual IP 10.1.2.3:80 TCP",
      "Virtual host shop.example/cart HAProxy group external",
      "xDS xds:///web",
    ]);
    await sees(page, "lists 2 of 2");
    await inspect(page, "names");

    await tab(page, "Instances");
    await sees(await opened(page, "down"), "Other protocols and sinks");
  },
};
