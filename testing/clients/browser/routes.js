// The chapter of `page.js` about routes. The server runs HAProxy for the group `external`.
"use strict";

const { api, isAccessible, origin, picture, sees } = require("./steps.js");

/** @typedef {any} Page */

/** @type {(tag: string, status: string) => Promise<string>} */
const deploy = (tag, status) => api("PUT", "catalog/register", {
  Node: "host-1",
  Address: "127.0.0.1",
  // The agent's own port stands for the program, so that HAProxy's checks pass.
  Service: { ID: `web-${tag}`, Service: "web", Port: Number(new URL(origin).port), Tags: [tag] },
  Check: { CheckID: `ready-${tag}`, ServiceID: `web-${tag}`, Status: status },
});

/** @type {(page: Page, text: string | RegExp) => Page} */
const row = (page, text) => page.getByRole("row").filter({ hasText: text });

/** @type {(page: Page, name: string) => Promise<void>} */
async function inspect(page, name) {
  await isAccessible(page, name);
  if (picture) await page.screenshot({ path: `${picture}-${name}.png` });
}

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  async routes(page) {
    await page.goto(`${origin}/ui/#/routes`);
    await sees(page, "rutter route set HOST SERVICE");

    for (const tag of ["blue", "green"]) await deploy(tag, "passing");
    await api("PUT", "rutter/routes", { Route: "shop.example", Service: "web", Tag: "blue" });
    await api("PUT", "rutter/routes", { Route: "preview.example", Service: "web", Tag: "green" });
    await api("PUT", "rutter/routes", { Route: "office.example", Service: "web", Group: "internal", HTTPS: true });
    await sees(row(page, "shop.example"), ": serving");
    for (const text of ["no load balancer", "none yet", "no CA is set up"]) await sees(row(page, "office.example"), text);

    // The service still has a healthy instance, but the shop is down.
    await deploy("blue", "critical");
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
  },
};
