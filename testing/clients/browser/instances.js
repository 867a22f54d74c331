// The chapters of `page.js` about services, nodes and their instances.
"use strict";

const assert = require("assert");
const { MARKUP, act, api, copied, isAccessible, opened, origin, press, register, sees, seesAsText, tab } = require("./steps.js");

/** @typedef {any} Page */

/** Waits until the first rows of the table are those of these instances. @type {(page: Page, ids: string[]) => Promise<void>} */
const beginsWith = (page, ids) => page.waitForFunction((/** @type {string[]} */ expected) =>
  expected.every((id, at) => document.querySelectorAll("td.name")[at]?.textContent === id), ids);

/** The instances whose rows are whole on the screen. @type {(page: Page) => Promise<string[]>} */
const onScreen = (page) => page.locator("td.name").evaluateAll((/** @type {Element[]} */ cells) =>
  cells.filter((it) => it.getBoundingClientRect().top >= 0 && it.getBoundingClientRect().bottom <= innerHeight).map((it) => it.textContent));

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  async table(page) {
    for (let at = 1; at <= 30; at++) {
      const Service = { ID: `web-${at}`, Service: "web", Port: 80, Tags: at % 10 ? ["v1"] : ["Canary"], Meta: { rack: `r${at % 3}` } };
      const Check = { CheckID: "ready", ServiceID: Service.ID, Status: { 7: "warning", 9: "critical", 21: "critical" }[at] ?? "passing", Output: `output ${at}` };
      await api("PUT", "catalog/register", { Node: `host-${31 - at}`, Address: `10.0.0.${(at + 15) % 30}`, Service, Check });
    }
    await page.goto(`${origin}/ui/#/services/web`);
    await beginsWith(page, ["web-9", "web-21", "web-7", "web-1", "web-2"]);
    await sees(page, 'check "ready" is critical: output 21');
    const rows = (await onScreen(page)).length;
    assert.ok(rows >= 12, `${rows} rows are on the first screen`);
    console.log(`30 instances: ${rows} rows on 1280 x 720, ${await page.evaluate("document.body.scrollHeight")} px in all`);
    for (const [column, first] of [["Instance", "web-1"], ["Instance", "web-30"], ["Address", "web-15"], ["Node", "web-30"]]) {
      await press(page, column);
      await beginsWith(page, [first]);
    }
    await page.keyboard.type("/canary");
    await beginsWith(page, ["web-30", "web-20", "web-10"]);
    await page.keyboard.type(" rack=r1");
    await sees(page, "1 of 30 instances");
    await page.keyboard.press("Enter");
    await sees(page.getByRole("article"), "output 10");
    await page.reload();
    for (const text of ["1 of 30 instances", "output 10"]) await sees(page, text);
    await page.getByRole("searchbox").fill("");
    await page.getByLabel("Status").selectOption("withheld");
    await beginsWith(page, ["web-21", "web-9"]);
    await api("PUT", "catalog/deregister", { Node: "host-10" });
    await sees(page, "1 of 29 instances");
    assert.equal(await copied(page, page, "address"), "10.0.0.24:80");
    // As over HTTP from another host.
    await page.evaluate(`window.clipboard = navigator.clipboard; Object.defineProperty(navigator, "clipboard", {})`);
    assert.equal(await copied(page, page, "DNS name"), "web.service.consul");
  },

  async details(page) {
    const TaggedAddresses = { [`tagged${MARKUP}`]: { Address: `at${MARKUP}`, Port: 1 } };
    const Meta = { [`key${MARKUP}`]: `value${MARKUP}`, "external-source": `source${MARKUP}` };
    const Service = { ID: "web-1", Service: "web", Address: "2001:db8::1", Port: 80, Tags: [`tag${MARKUP}`], Meta, TaggedAddresses };
    const texts = Object.fromEntries(["CheckID", "Name", "Notes", "Type", "Output"].map((name) => [name, name + MARKUP]));
    await api("PUT", "catalog/register", { Node: "host-1", Address: "10.0.0.1", Service, Check: { ...texts, ServiceID: "web-1", Status: "critical" } });
    await api("PUT", "agent/service/register", { ID: "web-2", Name: "web", Check: { TTL: "1h" } });
    await page.goto(`${origin}/ui/#/services/web`);
    await seesAsText(page, page.locator("tr.instance"), ["tag", "key", "value", "source", "Output"]);
    const first = await opened(page, "web-1");
    await seesAsText(page, first, ["tag", "key", "value", "source", "tagged", "at", ...Object.keys(texts)]);
    assert.equal(await copied(page, first, "address"), "[2001:db8::1]:80");
    assert.equal(await copied(page, first, "output"), `Output${MARKUP}`);
    for (const id of ["web-1", "web-2"]) {
      const details = await opened(page, id);
      await sees(details, "Remedy: repair what the check reports");
      assert.doesNotMatch(await details.locator(".notice").innerText(), /Apply the remedy|pass/);
    }
    await sees(page.getByRole("article"), "type ttl");
  },

  async node(page) {
    for (const service of ["cart", "search", "web"]) await register(service, 1, "passing");
    const NodeMeta = { "consul-version": `version${MARKUP}`, [`key${MARKUP}`]: `value${MARKUP}` };
    const Check = { CheckID: "disk", Name: `name${MARKUP}`, Notes: `notes${MARKUP}`, Status: "critical", Output: "the disk is full" };
    await api("PUT", "catalog/register", { Node: "host-1", Address: "10.0.0.1", NodeMeta, TaggedAddresses: { wan: `wan${MARKUP}` }, Check });
    await page.goto(`${origin}/ui/#/nodes/host-1`);
    await sees(await opened(page, "web-1"), "web-ready");
    await seesAsText(page, page, ["version", "name", "notes"]);
    const shown = await page.getByRole("main").innerText();
    assert.deepEqual([/the disk is full/g, /\bwithheld\b/g, /Datacenter\s+dc1/g].map((it) => shown.match(it)?.length), [1, 3, 1], shown);
    await sees(page.getByRole("banner"), "Datacenter dc1");
    assert.match(await page.getByRole("banner").innerText(), /rutter\s+\d+\.\d+\.\d+.*Datacenter dc1/s);
    await tab(page, "Metadata");
    await seesAsText(page, page, ["key", "value", "wan"]);
    await tab(page, "Checks");
    await seesAsText(page, page.getByRole("region", { name: "Checks" }), ["name"]);
    await api("PUT", "session/create", { Name: "of another node" });
    await tab(page, "Sessions");
    await sees(page, "0 sessions");
    await api("PUT", "session/create", { Node: "host-1", Name: `session${MARKUP}`, NodeChecks: [] });
    await seesAsText(page, page, ["session"]);
    await act(page, page, "Destroy…", "locks that it holds are released", "Destroy");
    await sees(page, "0 sessions");
    assert.deepEqual(JSON.parse(await api("GET", "session/list")).map((/** @type {any} */ it) => it.Name), ["of another node"]);
  },

  async labels(page) {
    /** @type {(name: string, Tags: string[], Meta?: object) => Promise<string>} */
    const add = (name, Tags, Meta) => api("PUT", "catalog/register", { Node: `on-${name}`, Address: "10.0.0.1", NodeMeta: { rack: name + MARKUP }, Service: { Service: name, Tags, Meta } });
    await add("api", ["payments", `tag${MARKUP}`], { "external-source": `source${MARKUP}` });
    await add("payments", [], { team: "Money" });
    await register("web", 1, "critical");
    const names = () => page.locator("td:first-child").allInnerTexts();
    await page.goto(`${origin}/ui/#/services`);
    await seesAsText(page, page, ["tag", "source"]);
    await page.getByLabel("Worst first").uncheck();
    await page.reload();
    await sees(page, "4 services");
    assert.deepEqual(await names(), ["api", "consul", "payments", "web"]);
    await page.getByLabel("Worst first").check();
    assert.deepEqual(await names(), ["web", "api", "consul", "payments"]);
    await page.getByRole("searchbox").fill("payments");
    await sees(page, "2 of 4 services");
    assert.deepEqual(await names(), ["payments", "api"], "a name precedes a tag");
    await page.getByRole("searchbox").fill("TEAM=money");
    await sees(page, "1 of 4 services");
    assert.deepEqual(await names(), ["payments"]);
    await add("api", ["moved"], { team: "money" });
    for (const text of ["2 of 4 services", "moved"]) await sees(page, text);
    await page.goto(`${origin}/ui/#/nodes?q=rack%3Dapi`);
    await seesAsText(page, page, ["rack=api"]);
    assert.deepEqual(await names(), ["on-api"]);
  },

  async trend(page) {
    for (const node of [1, 2, 3]) await register("web", node, "passing");
    await page.goto(`${origin}/ui/#/services/web`);
    const drawn = (/** @type {string} */ summary) => page.getByRole("img", { name: `Healthy instances: ${summary} in this time` });
    await drawn("3 of 3, between 1 and 3").waitFor();
    for (const node of [1, 2, 3]) await register("web", node, "critical");
    await register("web", 1, "warning");
    const picture = drawn("1 of 3, between 0 and 3");
    const { width, height } = await picture.boundingBox();
    // At its right edge, a third is yellow and the rest red.
    const edge = await picture.evaluate((/** @type {Element} */ svg) => {
      const { right, top, height } = svg.getBoundingClientRect();
      return [0.1, 0.6, 0.75, 0.95].map((share) => document.elementFromPoint(right - 1, top + share * height)?.getAttribute("class"));
    });
    assert.deepEqual(edge, ["critical", "critical", "warning", "warning"]);
    await picture.hover({ position: { x: width - 1, y: height / 2 } });
    await sees(page, "0 passing, 1 warning, 2 critical");
    await picture.click({ position: { x: width - 1, y: height / 2 } });
    await register("web", 2, "passing");
    await page.reload();
    for (const text of ["This is the state at index", "serves 1 of 3"]) await sees(page, text);
    await picture.waitFor();
    await beginsWith(page, ["web-2", "web-3", "web-1"]);
    for (const node of [1, 2, 3]) await api("PUT", "catalog/deregister", { Node: `host-${node}` });
    await page.getByRole("link", { name: "Show the present" }).click();
    await sees(page, "web-3 on host-3 was removed");
    await page.route("**/v1/rutter/trend*", (/** @type {any} */ route) => route.fulfill({ status: 429, body: "too busy" }));
    await register("web", 4, "passing");
    await sees(page, "over time are not shown: too busy");
    await beginsWith(page, ["web-4"]);
  },

  // More instances are withheld, and more are on one node, than `why` explains.
  async crowd(page) {
    await api("PUT", "catalog/register", { Node: "big", Address: "10.0.1.1" });
    for (let first = 0; first < 5000; first += 50) {
      await api("PUT", "txn", Array.from({ length: 50 }, (_, at) => first + at + 1).flatMap((at) => [
        { Service: { Verb: "set", Node: "big", Service: { ID: `web-${at}`, Service: "web", Port: at, Tags: ["v1"], Meta: { shard: `s${at}.` } } } },
        { Check: { Verb: "set", Check: { Node: "big", CheckID: `ready-${at}`, ServiceID: `web-${at}`, Status: at % 4 === 3 ? "critical" : "passing" } } },
      ]));
    }
    await page.goto(`${origin}/ui/#/services/web`);
    await beginsWith(page, ["web-3", "web-7"]);
    await sees(page, "serves 3,750 of 5,000");
    await sees(await opened(page, "web-3"), "Remedy");
    for (const share of [0.3, 0.01, 0.7, 1]) {
      await page.evaluate(`scrollTo(0, ${share} * document.body.scrollHeight)`);
      await page.waitForFunction(() => [100, innerHeight - 100].every((y) => document.elementFromPoint(300, y)?.closest("tr.instance")));
      assert.ok((await page.locator("tr").count()) < 100);
    }
    assert.equal((await onScreen(page)).at(-1), "web-5000");
    await sees(await opened(page, "web-5000"), "ready-5000");
    await page.getByLabel("Status").selectOption({ label: "Withheld (1,250)" });
    await page.getByRole("searchbox").fill("shard=s999.");
    await sees(await opened(page, "web-999"), 'check "ready-999" is critical');
    await isAccessible(page, "a large service");
  },
};
