// The steps that the chapters of `page.js` share.
"use strict";

const assert = require("assert");
const readline = require("readline");
// @ts-ignore: the packages are not installed for the type check.
const axe = require("axe-core");

/** @typedef {any} Page */

const [, origin, picture] = process.argv.slice(2);
const input = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** @type {(method: string, path: string, body?: any) => Promise<string>} */
async function api(method, path, body) {
  const sent = body === undefined || typeof body === "string" || body instanceof Buffer ? body : JSON.stringify(body);
  /** @type {Record<string, string>} */
  const headers = { "X-Consul-Token": process.env.ROOT_TOKEN ?? "", Connection: "close" };
  const response = await fetch(`${origin}/v1/${path}`, { method, body: sent, headers });
  const text = Buffer.from(await response.arrayBuffer()).toString("latin1");
  assert.ok(response.ok || response.status === 404, `${method} ${path}: ${text}`);
  return text;
}

/** @type {(what: string) => Promise<void>} */
async function server(what) {
  console.log(what);
  await input.next();
}

/** @type {(service: string, node: number, status: string, output?: string) => Promise<string>} */
const register = (service, node, status, output = "") => api("PUT", "catalog/register", {
  Node: `host-${node}`,
  Address: `10.0.0.${node}`,
  Service: { ID: `${service}-${node}`, Service: service, Port: 8080, Tags: ["v1"] },
  Check: { CheckID: `${service}-ready`, ServiceID: `${service}-${node}`, Status: status, Output: output },
});

/** @type {(service: string) => Promise<number>} */
const passing = async (service) => JSON.parse(await api("GET", `health/service/${service}?passing`)).length;

/** @type {(within: Page, text: string | RegExp) => Promise<void>} */
const sees = (within, text) => within.getByText(text).filter({ visible: true }).first().waitFor();

/** A plain text would also match "not saved." in the notice of a conflict. @type {(page: Page) => Promise<void>} */
const seesSaved = (page) => sees(page, /^Saved\.$/);

/** @type {(within: Page, name: string) => Promise<void>} */
const press = (within, name) => within.getByRole("button", { name, exact: true }).first().click();

/** Opens a dialog, which must announce an effect, and confirms it. @type {(page: Page, within: Page, opens: string, effect: string | RegExp, verb: string) => Promise<void>} */
async function act(page, within, opens, effect, verb) {
  await press(within, opens);
  const dialog = page.getByRole("dialog");
  await sees(dialog, effect);
  await dialog.getByText("Asking the servers").waitFor({ state: "detached" });
  await press(dialog, verb);
  await dialog.waitFor({ state: "detached" });
}

/** @type {(page: Page, what: string) => Promise<void>} */
async function isAccessible(page, what) {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(`axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21aa"] })`);
  assert.deepEqual(violations.map((/** @type {any} */ it) => `${it.id}: ${it.nodes[0].html}`), [], what);
  assert.ok(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), `${what} is wider than the screen`);
}

/** A text that would change the title if it became an element. */
const MARKUP = `<img src=x onerror="document.title='ran'">`;

/** Waits until an element shows the markup as text after each of these names. @type {(page: Page, within: Page, names: string[]) => Promise<void>} */
async function seesAsText(page, within, names) {
  for (const name of names) await sees(within, name + MARKUP);
  assert.equal(await page.locator(":is(main, dialog) img").count(), 0, names.join());
}

/** Presses a button that copies, and returns the clipboard. @type {(page: Page, within: Page, what: string) => Promise<string>} */
async function copied(page, within, what) {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await press(within, `Copy the ${what}`);
  await sees(page, `Copied the ${what}`);
  return page.evaluate("Clipboard.prototype.readText.call(window.clipboard ?? navigator.clipboard)");
}

/** @type {(page: Page, within: Page, secret: string) => Promise<void>} */
async function enter(page, within, secret) {
  await press(within, "Enter a token");
  await page.getByRole("dialog").getByLabel("SecretID").fill(secret);
  await page.keyboard.press("Enter");
}

/** Replaces the token of the page. @type {(page: Page, secret: string) => Promise<void>} */
async function changeToken(page, secret) {
  await page.locator("#token").click();
  await page.getByRole("dialog").getByLabel("SecretID").fill(secret);
  await page.keyboard.press("Enter");
}

/** Returns the secret of a new token with these rules. @type {(name: string, rules: string) => Promise<string>} */
async function tokenWith(name, rules) {
  await api("PUT", "acl/policy", { Name: name, Rules: rules });
  return JSON.parse(await api("PUT", "acl/token", { Description: name, Policies: [{ Name: name }] })).SecretID;
}

/** @type {(page: Page, text: string | RegExp) => Page} */
const row = (page, text) => page.getByRole("row").filter({ hasText: text });

/** Checks the page in both themes, on a desktop and on a phone. @type {(page: Page, name: string) => Promise<void>} */
async function inspect(page, name) {
  for (const [colorScheme, width] of [["dark", 360], ["light", 1280]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
    await isAccessible(page, `${name}, ${colorScheme}`);
    if (picture) await page.screenshot({ path: `${picture}-${name}-${colorScheme}.png`, fullPage: width === 360 });
  }
}

/** Shows the details of an instance. @type {(page: Page, id: string) => Promise<Page>} */
async function opened(page, id) {
  const toggle = page.getByRole("button", { name: id, exact: true });
  if ((await toggle.getAttribute("aria-expanded")) === "false") await toggle.click();
  return page.getByRole("article", { name: `${id} on ` });
}

/** Chooses a tab of a service or a node. @type {(page: Page, name: string) => Promise<void>} */
const tab = (page, name) => page.getByRole("navigation", { name: "Views" }).getByRole("button", { name }).click();

module.exports = { MARKUP, act, api, changeToken, copied, enter, inspect, isAccessible, opened, origin, passing, picture, press, register, row, sees, seesAsText, seesSaved, server, tab, tokenWith };
