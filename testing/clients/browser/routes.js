// The chapters of `page.js` about routes at one server.
"use strict";

const assert = require("assert");
const { createServer } = require("node:net");
const { act, api, changeToken, inspect, opened, origin, press, row, sees, tab, tokenWith } = require("./steps.js");

/** @typedef {any} Page */

/** Opens a port that stands for the program, so that HAProxy's checks pass. @type {() => Promise<number>} */
const listen = () => new Promise((resolve) => {
  const program = createServer((connection) => connection.destroy()).unref();
  program.listen(0, "127.0.0.1", () => resolve(/** @type {any} */ (program.address()).port));
});

/** @type {(port: number, tag: string, status: string) => Promise<string>} */
const deploy = (port, tag, status) => api("PUT", "catalog/register", {
  Node: "host-1",
  Address: "127.0.0.1",
  Service: { ID: `web-${tag}`, Service: "web", Port: port, Tags: [tag] },
  Check: { CheckID: `ready-${tag}`, ServiceID: `web-${tag}`, Status: status },
});

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  // The server runs HAProxy for the group `external`.
  async routes(page) {
    await page.goto(`${origin}/ui/#/routes`);
    await sees(page, "rutter route set HOST SERVICE");

    const port = await listen();
    for (const tag of ["blue", "green"]) await deploy(port, tag, "passing");
    await api("PUT", "rutter/routes", { Route: "shop.example", Service: "web", Tag: "blue" });
    await api("PUT", "rutter/routes", { Route: "preview.example", Service: "web", Tag: "green" });
    await api("PUT", "rutter/routes", { Route: "office.example", Service: "web", Group: "internal", HTTPS: true });
    await sees(row(page, "shop.example"), ": serving");
    for (const text of ["no load balancer", "none yet", "no CA is set up"]) await sees(row(page, "office.example"), text);

    // The service still has a healthy instance, but the shop is down.
    await deploy(port, "blue", "critical");
    for (const text of ["0 of 1 healthy", "answers 503"]) await sees(row(page, "shop.example"), text);
    await sees(row(page, "preview.example"), ": serving");
    await inspect(page, "routes");

    await row(page, "shop.example").getByRole("link", { name: "web" }).click();
    await sees(row(page, /web-blue.*shop\.example/), "0 of 1");
    await sees(row(page, /web-green.*preview\.example/), "1 of 1");
    await inspect(page, "tags");

    await page.getByRole("link", { name: "Status" }).click();
    await sees(page, "the route shop.example cannot be reached");
    await inspect(page, "status");

    await page.getByRole("link", { name: "Route shop.example" }).click();
    await sees(page, "This route is down");
    await sees(row(page, "web-blue"), "withheld");
  },

  async effects(page) {
    const dialog = page.getByRole("dialog");
    const shop = async () => JSON.parse(await api("GET", "rutter/routes?route=shop.example"))[0];
    for (const tag of ["blue", "green"]) await deploy(8080, tag, "passing");
    await deploy(8080, "broken", "critical");
    await api("PUT", "rutter/routes", { Route: "shop.example", Service: "web", Tag: "blue" });

    // With this query, the page shows the only instance of the shop as withheld.
    await page.goto(`${origin}/ui/#/services/web?tag=green`);
    await changeToken(page, process.env.ROOT_TOKEN ?? "");
    await sees(row(page, "web-green"), "no route leads here");
    for (const action of ["Drain…", "Maintenance…", "Deregister…"]) {
      await press(await opened(page, "web-blue"), action);
      for (const text of [/shop\.example/, "1 instance of web will still be served"]) await sees(dialog, text);
      await press(dialog, "Cancel");
    }
    assert.equal(await page.getByRole("button", { name: "Apply the remedy…" }).count(), 0, "it would change the tags");

    // The effect changes while the dialog is open.
    await press(await opened(page, "web-green"), "Drain…");
    await sees(dialog, "1 instance of web will still be served");
    await deploy(8080, "blue", "critical");
    await press(dialog, "Drain");
    for (const text of ["The effect has changed", "No instance of web will be served"]) await sees(dialog, text);
    await press(dialog, "Cancel");
    await deploy(8080, "blue", "passing");
    await act(page, await opened(page, "web-green"), "Drain…", "1 instance of web will still be served", "Drain");
    await tab(page, "Tags");
    await sees(row(page, /web-blue.*shop\.example/), "1 of 1");

    // A harm needs consent, and a change by someone else is not undone.
    await page.goto(`${origin}/ui/#/routes/shop.example`);
    await press(page, "Switch…");
    await dialog.getByLabel("Tag").selectOption({ label: "broken: 0 of 1 instance healthy" });
    await sees(dialog, "rutter route set shop.example web -tag=broken -force");
    await inspect(page, "harm");
    await press(dialog, "Switch");
    assert.equal((await shop()).Tag, "blue");
    await dialog.getByLabel("Do it anyway").check();
    await api("PUT", "rutter/routes", { Route: "shop.example", Service: "web", Sticky: true });
    await press(dialog, "Switch");
    await sees(dialog, "has changed since you have read it");
    assert.equal((await shop()).Tag, "blue");

    await page.goto(`${origin}/ui/#/routes?name=shop.example&service=web`);
    await dialog.waitFor({ state: "detached" });
    await press(page, "Create…");
    await sees(dialog, "exists already");

    await page.goto(`${origin}/ui/#/history`);
    for (const [word, found, other] of [["drained", "web-green was drained", "shop.example"], ["route", "The route shop.example was created", "drained"]]) {
      await page.getByRole("searchbox").fill(word);
      await page.getByText(other).first().waitFor({ state: "detached" });
      await sees(page, found);
    }

    const reader = await tokenWith("reader", 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }');
    await page.getByRole("searchbox").fill("reader");
    for (const text of ["The policy reader was created", 'The token "reader" was created']) await sees(page, text);
    assert.ok(!(await page.content()).includes(reader));

    await changeToken(page, reader);
    await sees(page, "No changes");
    await page.goto(`${origin}/ui/#/services/web`);
    await press(await opened(page, "web-blue"), "Drain…");
    await sees(dialog, "your token lacks service:write on web");
    await page.goto(`${origin}/ui/#/routes/shop.example`);
    await press(page, "Remove…");
    await sees(dialog, /service:write/);
  },
};
