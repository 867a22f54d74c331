// Uses the web UI as a person does, in the Chromium that `CHROMIUM` names.
//
//     node page.js CHAPTER ORIGIN [PICTURE]
//
// The first failure ends the program. A line such as `stop` on its output requests that of the test, and a line on
// its input confirms it.
"use strict";

const assert = require("assert");
// @ts-ignore: the packages are not installed for the type check.
const { chromium } = require("playwright-core");
const { MARKUP: markup, act, api, enter, isAccessible, opened, origin, passing, picture, press, register, sees, seesSaved, server, tab } = require("./steps.js");

/** @typedef {any} Page */

/** @type {Record<string, (page: Page) => Promise<void>>} */
const CHAPTERS = {
  ...require("./edits.js"),
  ...require("./grants.js"),
  ...require("./instances.js"),
  ...require("./routes.js"),
  ...require("./settings.js"),
  ...require("./site.js"),
  ...require("./status.js"),

  // With the keyboard alone.
  async mend(page) {
    for (const service of ["cart", "search"]) await register(service, 1, "passing");
    await api("PUT", "agent/service/register", { Name: "billing", Address: "10.0.0.7", Port: 443 });
    await api("PUT", "agent/service/maintenance/billing?enable=true&reason=forgotten+after+the+upgrade");
    await page.goto(origin);
    await sees(page, "1 critical");
    await page.keyboard.type("/bil");
    await sees(page, /^1 of 4 services$/);
    await page.keyboard.press("Enter");
    for (const text of ["serves 0 of 1", "it is in maintenance", "forgotten after the upgrade", "Remedy"]) await sees(page, text);
    for (let tabs = 0; (await page.evaluate("document.activeElement.textContent")) !== "Apply the remedy…"; tabs++) {
      assert.ok(tabs < 30, "the remedy is not reached by Tab");
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
    await sees(page.getByRole("dialog"), "billing is served again at once");
    assert.equal(await passing("billing"), 0, "nothing changes before the confirmation");
    await page.keyboard.press("Shift+Tab");
    await page.keyboard.press("Enter");
    await page.getByText("served", { exact: true }).waitFor();
    assert.equal(await passing("billing"), 1);
    await tab(page, "Time line");
    await sees(page, "The maintenance of billing has ended");
    await page.getByRole("link", { name: /^index/ }).nth(1).click();
    for (const text of ["This is the state at index", "serves 0 of 1"]) await sees(page, text);
  },

  // The browser plays a proxy that removes a prefix, and has nothing outside of it.
  async prefix(page) {
    const prefixed = `${origin}/tools/discovery/`;
    await page.route("**", (/** @type {any} */ route) => {
      const url = route.request().url();
      return url.startsWith(prefixed) ? route.continue({ url: url.replace(prefixed, `${origin}/`) }) : route.abort();
    });

    await register("web", 1, "passing");

    // The proxy is slow, so the user opens a dialog before the script of the view arrives.
    const { promise: isOpen, resolve: release } = Promise.withResolvers();
    await page.route("**/route-views.js*", (/** @type {any} */ route) => isOpen.then(() => route.fallback()));
    await page.goto(`${prefixed}ui/#/routes`, { waitUntil: "commit" });
    await page.waitForFunction(() => document.title.startsWith("Loading"));
    await press(page, "Token");
    release(null);
    await sees(page, "0 routes");
    await press(page.getByRole("dialog"), "Cancel");

    await page.goto(`${prefixed}ui/#/services/web`);
    await act(page, await opened(page, "web-1"), "Drain…", "No instance of web will be served any more", "Drain");
    assert.equal(await passing("web"), 0);
  },

  async actions(page) {
    for (const node of [1, 2]) await register("web", node, "passing");
    await page.goto(`${origin}/ui/dc1/services/web/instances`);
    const [one, two] = ["web-1", "web-2"].map((id) => () => opened(page, id));
    await (await one()).getByRole("button", { name: "Weight…" }).click();
    await page.getByRole("dialog").getByRole("textbox").fill("7");
    await page.keyboard.press("Enter");
    await sees(await one(), "7 if passing");
    await press(await one(), "Weight…");
    assert.equal(await page.getByRole("dialog").getByRole("textbox").inputValue(), "7");
    await press(page, "Cancel");
    await act(page, await one(), "Remove weight…", "applies again", "Remove weight");
    await page.getByText("7 if passing").waitFor({ state: "detached" });
    await act(page, await one(), "Drain…", "1 instance of web will still be served", "Drain");
    await sees(await one(), "it is draining");
    await act(page, await two(), "Maintenance…", "No instance of web will be served any more", "Begin maintenance");
    await sees(await two(), "it is in maintenance");
    assert.equal(await passing("web"), 0);
    await act(page, await one(), "End draining…", "served again", "End draining");
    await act(page, await two(), "End maintenance…", "served again", "End maintenance");
    assert.equal(await passing("web"), 2);
    for (const status of Array(3).fill(["critical", "passing"]).flat()) await register("web", 1, status);
    await sees(await one(), "it flapped 3 times");
    await act(page, await one(), "Apply the remedy…", "it flapped 3 times", "Apply");
    await page.getByText("withheld", { exact: true }).waitFor({ state: "detached" });
    await act(page, await two(), "Deregister…", "cannot be undone", "Deregister");
    await page.getByRole("button", { name: "web-2" }).waitFor({ state: "detached" });
    await page.getByRole("link", { name: "host-1" }).click();
    await act(page, page, "Maintenance of the node…", "No instance of web will be served any more", "Begin maintenance");
    assert.equal(await passing("web"), 0);
    await act(page, page, "End maintenance of the node…", "served again", "End maintenance");
    assert.equal(await passing("web"), 1);
    await page.getByRole("link", { name: "Sessions" }).click();
    const session = JSON.parse(await api("PUT", "session/create", { Name: "election" }));
    await api("PUT", `kv/leader?acquire=${session.ID}`);
    await act(page, page, "Destroy…", "It has locked leader.", "Destroy");
    assert.equal(JSON.parse(await api("GET", "session/list")).length, 0);
  },

  async keys(page) {
    const value = page.getByRole("textbox", { name: "Value" });
    await page.goto(`${origin}/ui/#/keys`);
    await page.getByRole("textbox", { name: "Name of a new key" }).fill("app/a b?c#d%");
    await page.keyboard.press("Enter");
    await sees(page, "This key does not exist");
    await value.fill("größe = 1");
    await act(page, page, "Save…", "+ größe = 1", "Save");
    await seesSaved(page);
    const key = `kv/${encodeURIComponent("app/a b?c#d%")}`;
    assert.equal(await api("GET", `${key}?raw`), Buffer.from("größe = 1").toString("latin1"));

    // Another person saves while the dialog is open.
    await value.fill("mine");
    await press(page, "Save…");
    await api("PUT", `${key}?flags=18446744073709551615`, "theirs");
    await press(page.getByRole("dialog"), "Save");
    for (const text of ["Someone else has changed this key", "+ theirs"]) await sees(page, text);
    assert.equal(await api("GET", `${key}?raw`), "theirs");
    await page.reload();
    await sees(page, "Someone else has changed this key");
    assert.equal(await value.inputValue(), "mine");
    await act(page, page, "Overwrite their change…", "- theirs", "Save");
    assert.match(await api("GET", key), /"Flags":\s*18446744073709551615,\s*"Value":\s*"bWluZQ=="/);

    for (const [name, before, typed, after] of [["crlf", "a\r\nb", "a\nc", "a\r\nc"], ["binary", "\xff\x00", "/wE=", "\xff\x01"]]) {
      await api("PUT", `kv/app/${name}`, Buffer.from(before, "latin1"));
      await page.getByRole("link", { name: "app/", exact: true }).click();
      await page.getByRole("link", { name, exact: true }).click();
      await value.fill(typed);
      await act(page, page, "Save…", "The value will have", "Save");
      assert.equal(await api("GET", `kv/app/${name}?raw`), after);
    }
    await seesSaved(page);
    await sees(page, "The key app/binary was changed");
    await act(page, page, "Delete…", "cannot be restored", "Delete");
    await sees(page, "This key does not exist");
  },

  async faults(page) {
    const value = page.getByRole("textbox", { name: "Value" });
    await api("PUT", "kv/motd", "old");
    await api("PUT", "acl/policy", { Name: "keys", Rules: 'key_prefix "" { policy = "write" }' });
    const issue = async () => JSON.parse(await api("PUT", "acl/token", { Policies: [{ Name: "keys" }] }));
    await page.goto(`${origin}/ui/#/history`);
    await sees(page, "ACLs may hide results");
    await page.goto(`${origin}/ui/#/keys/motd`);
    await sees(page, "This needs a token");
    const first = await issue();
    await enter(page, page, first.SecretID);
    await value.fill("typed before the restart");
    await server("stop");
    await sees(page, "The agent does not respond. What you see is from");
    await server("start");
    await page.getByText("The agent does not respond").waitFor({ state: "detached" });
    await api("DELETE", `acl/token/${first.AccessorID}`);
    await sees(page, /The token is not accepted.*has expired/);
    await press(page, "Save…");
    const dialog = page.getByRole("dialog", { name: "Change motd" });
    await press(dialog, "Save");
    await sees(dialog, "Nothing was changed");
    await enter(page, dialog, (await issue()).SecretID);
    await act(page, page, "Save…", "+ typed before the restart", "Save");
    await seesSaved(page);
    assert.equal(await api("GET", "kv/motd?raw"), "typed before the restart");
    await register("secret", 1, "passing");
    for (const [section, text] of [["Services", "No service to show"], ["History", "motd"]]) {
      await page.getByRole("link", { name: section }).click();
      await sees(page, text);
      assert.doesNotMatch(await page.content(), /secret/);
    }
  },

  async texts(page) {
    const Service = { ID: markup, Service: markup, Tags: [markup], Address: markup, Meta: { a: markup } };
    const Check = { CheckID: markup, ServiceID: markup, Status: "critical", Output: `</pre>${markup}` };
    await api("PUT", "catalog/register", { Node: markup, Address: markup, Service, Check });
    await api("PUT", `kv/${encodeURIComponent(markup)}`, `</textarea>${markup}`);
    await api("PUT", "session/create", { Name: markup });
    const name = encodeURIComponent(markup);
    for (const path of ["services", `services/${name}`, "nodes", `nodes/${name}`, "keys", `keys/${name}`, "sessions", "history", "doctor"]) {
      await page.goto(`${origin}/ui/#/${path}`);
      await sees(page.getByRole("main"), markup);
      await page.locator("main :is(td, li):visible").first().waitFor();
      assert.equal(await page.locator("main img").count(), 0, path);
    }
    await assert.rejects(page.evaluate(`document.body.innerHTML = "<b></b>"`), /TrustedHTML/, "the policy forbids markup");
    const long = "n".repeat(10_000);
    await page.setViewportSize({ width: 320, height: 640 });
    await page.goto(`${origin}/ui/#/services?q=${long}`);
    await page.getByRole("link", { name: /^Why is there no service/ }).click();
    for (const text of ["(10,000 characters)", "DNS cannot carry this name"]) await sees(page, text);
    await isAccessible(page, "a long name");
  },

  async looks(page) {
    for (const [node, status] of [[1, "passing"], [2, "warning"], [3, "passing"]]) await register("checkout", Number(node), String(status), "HTTP GET /ready: 200 OK");
    await register("checkout", 3, "critical", "HTTP GET /ready: 503, no connection to the database");
    await api("PUT", "kv/a/b", '{\n  "c": 1,\n}');
    const places = {
      services: "v1", "services/checkout": "Remedy", "nodes/host-3": "Remedy", "keys/a/": "Delete the folder", "keys/a/b": "flags 0",
      access: "ACLs are off", cluster: "This agent has no sinks",
    };
    for (const [colorScheme, width] of [["light", 1360], ["dark", 320]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      for (const [path, text] of Object.entries(places)) {
        await page.goto(`${origin}/ui/#/${path}`);
        await sees(page, text);
        assert.equal(await page.evaluate("document.documentElement.dataset.theme"), colorScheme);
        await isAccessible(page, `${path}, ${colorScheme}`);
        if (picture) await page.screenshot({ path: `${picture}-${path.replaceAll("/", "-")}-${colorScheme}.png` });
      }
    }
  },

  // The server has 5,000 services with names that begin with `svc-`.
  async many(page) {
    /** @type {Promise<any>[]} */
    const sizes = [];
    page.on("requestfinished", (/** @type {any} */ request) => sizes.push(request.sizes()));
    await page.goto(`${origin}/ui/`);
    await sees(page, "5,001 services");
    await sees(page, "team-");
    // The other views are loaded in the background, and count too.
    await page.waitForFunction(() => performance.getEntriesByType("resource").some((it) => it.name.endsWith("/details.js")));
    const bytes = (await Promise.all(sizes)).reduce((sum, it) => sum + it.responseBodySize + it.responseHeadersSize, 0);
    assert.ok(bytes <= 150_000, `the first view has ${bytes} bytes`);
    await page.keyboard.type("/live");
    await sees(page, "No service to show");
    let [requests, labels] = [0, 0];
    page.on("request", (/** @type {any} */ it) => (it.url().includes("/rutter/labels/") ? labels++ : (requests += Number(/rutter\/(?!status)/.test(it.url())))));
    const began = Date.now();
    await page.evaluate(`window.updates = 0;
      new MutationObserver(() => updates++).observe(document.querySelector("#view > div > div:last-child"), { childList: true, characterData: true, subtree: true })`);
    for (let round = 0; round < 3; round++) {
      const status = round % 2 ? "passing" : "critical";
      for (let node = 1; node <= 40; node++) await register("live", node, status);
      await sees(page, `40 ${status}`);
    }
    const updates = await page.evaluate("updates");
    assert.ok(requests <= 1, `${requests} requests instead of one connection`);
    assert.ok(labels <= 2 * ((Date.now() - began) / 5000) + 1, `${labels} requests for labels are more than two in five seconds`);
    assert.ok(updates <= (Date.now() - began) / 1000 + 2 + labels, `${updates} updates are more than one a second`);
    assert.equal(await page.evaluate("document.activeElement.value"), "live", "the search keeps its text and the focus");
    console.log(`first view: ${bytes} bytes`);
  },
};

async function main() {
  // Playwright turns off the background traffic of the browser itself.
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--disable-quic"] });
  // A cluster has a CA of its own.
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  page.setDefaultTimeout(60_000);
  /** @type {string[]} */
  const faults = [];
  page.on("pageerror", (/** @type {Error} */ error) => faults.push(String(error)));
  page.on("request", (/** @type {any} */ it) => it.url().startsWith(origin) || faults.push(it.url()));
  page.on("dialog", (/** @type {any} */ dialog) => dialog.accept());
  try {
    await CHAPTERS[process.argv[2]](page);
    assert.deepEqual(faults, []);
  } catch (error) {
    console.error(faults, (await page.locator("body").innerText()).slice(0, 3000));
    throw error;
  } finally {
    await browser.close();
  }
}

main().then(() => process.exit(0), (error) => {
  console.error(error);
  process.exit(1);
});
