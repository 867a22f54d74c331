// The chapter of `page.js` in which a site is run: three servers, the load balancers lb5 and lb6, and a CA.
"use strict";

const assert = require("assert");
const http = require("node:http");
const https = require("node:https");
const { act, api, changeToken, inspect, origin, press, row, sees, server } = require("./steps.js");

/** @typedef {any} Page */

/** Where this program runs, and where the load balancers do. */
const OWN = "10.0.0.9";
const BALANCERS = ["10.0.0.5", "10.0.0.6"];

/** The pause between two requests of the visitor. */
const VISIT_MS = 40;

/** Starts and registers an instance that passes its check. @type {(id: string, tag: string, status: number) => Promise<void>} */
async function deploy(id, tag, status) {
  const program = http.createServer((_, response) => response.writeHead(status).end(tag));
  await new Promise((resolve) => program.listen(0, OWN, () => resolve(null)));

  const Service = { ID: id, Service: "web", Tags: [tag], Port: /** @type {any} */ (program.address()).port };
  await api("PUT", "catalog/register", { Node: "apps", Address: OWN, Service });
}

/** The status and the body of the shop, or the error. @type {(host: string) => Promise<string>} */
const visit = (host) =>
  new Promise((resolve) => {
    // Other tests verify the certificates.
    const options = { host, servername: "shop.example", headers: { Host: "shop.example" }, rejectUnauthorized: false, agent: false };
    const request = https.get(options, async (response) => resolve(`${response.statusCode} ${await response.toArray().catch(String)}`));
    request.on("error", (error) => resolve(String(error)));
  });

/** Waits until the first load balancer answers so. @type {(start: string) => Promise<void>} */
async function answers(start) {
  const deadline = Date.now() + 60_000;
  for (let answer; !(answer = await visit(BALANCERS[0])).startsWith(start); ) assert.ok(Date.now() < deadline, answer);
}

/** @type {(page: Page) => Promise<void>} */
async function create(page) {
  await page.goto(`${origin}/ui/#/routes`);
  await changeToken(page, process.env.ROOT_TOKEN ?? "");
  await page.getByText("New route").click();
  await page.getByLabel("Host, path or port").fill("Shop.Example");
  await page.getByLabel("Service", { exact: true }).fill("web");
  await page.getByLabel("Tag", { exact: true }).fill("blue");
  await page.getByLabel("HTTPS").check();
  await page.reload();

  await act(page, page, "Create…", "rutter route set Shop.Example web -tag=blue -https", "Create");
  for (const text of ["lb5: serving", "lb6: serving", "issued by"]) await sees(page, text);
  await api("PUT", "rutter/routes", { Route: "shop.example/preview", Service: "web", Tag: "green", AllowFrom: ["10.0.0.0/8"] });
  await sees(page, "shop.example/preview");
}

/** @type {(page: Page, tag: string, watch: string) => Promise<void>} */
async function switchTo(page, tag, watch) {
  const dialog = page.getByRole("dialog");
  await press(page, "Switch…");
  await dialog.getByLabel("Tag").selectOption(tag);
  await dialog.getByLabel("Watch").selectOption(watch);
  await sees(dialog, `rutter route set shop.example web -tag=${tag}${watch && ` -watch=${watch}`}`);
  await press(dialog, "Switch");
  await dialog.waitFor({ state: "detached" });
}

/** @type {(page: Page) => Promise<void>} */
async function operate(page) {
  let visits = 0;
  const visitor = setInterval(() => void visit(BALANCERS[visits++ % BALANCERS.length]), VISIT_MS);
  for (const text of ["ejected: failing", "status 500"]) await sees(row(page, "web-3"), text);
  await sees(page, /requests, [1-9]\d* failed/);
  await page.goto(`${origin}/ui/#/routes?unhealthy=1`);
  await sees(page, "1 ejected");
  await page.goto(`${origin}/ui/#/services/web`);
  await row(page, "web-3").getByRole("link", { name: "ejected from shop.example" }).click();

  await switchTo(page, "green", "5m");
  await answers("200 green");
  await sees(page, "Watch:");
  await sees(page.getByRole("figure"), "switched from web with the tag blue to web with the tag green");
  assert.equal(await page.locator("figure path.mark").count(), 1);
  await sees(row(page, "web-1"), "former target");
  await sees(row(page, "web-4"), / ms$/);
  await inspect(page, "route");
  clearInterval(visitor);

  await act(page, page, "Pause…", "is not watched any more", "Pause");
  await answers("503");
  await act(page, page, "End the pause…", "rutter route pause shop.example -undo", "End the pause");
  await answers("200 green");
}

/** @type {(page: Page) => Promise<void>} */
async function fail(page) {
  await server("stop lb6");
  await sees(page, /lb6: (unknown|left)/);
  await sees(page, "lb5: serving");

  await server("stop the CA");
  await sees(page, "let the servers reach the CA");
  await page.getByRole("link", { name: "Status" }).click();
  await page.locator(".notice", { hasText: "reach the CA" }).getByRole("link", { name: "Route shop.example" }).click();
  await sees(page, "issued by");
  await inspect(page, "route-in-trouble");

  // Two servers elect another leader, and one cannot.
  await server("stop s1");
  for (const deadline = Date.now() + 60_000; !(await api("PUT", "kv/elected").catch(() => "")); ) assert.ok(Date.now() < deadline);
  await page.goto(`${origin}/ui/#/routes/shop.example/preview`);
  await sees(page, "only from");
  await press(page, "Remove…");
  await page.getByRole("dialog").getByLabel("Do it anyway").check();
  await press(page.getByRole("dialog"), "Remove");
  await sees(page, /^1 route$/);

  await server("stop s3");
  await page.getByRole("link", { name: "shop.example", exact: true }).click();
  for (const text of ["There is no leader", "lb5:"]) await sees(page, text);
  await press(page, "Pause…");
  await sees(page.getByRole("dialog"), /leader.*Nothing was changed/);
}

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  async site(page) {
    for (const number of [1, 2, 3]) await deploy(`web-${number}`, "blue", number === 3 ? 500 : 200);
    for (const number of [4, 5]) await deploy(`web-${number}`, "green", 200);

    for (const part of [create, operate, fail]) await part(page);
  },
};
