// The chapter of `page.js` about edits, and about places in lists.
"use strict";

const assert = require("assert");
const { act, api, changeToken, origin, press, sees, seesSaved, tokenWith } = require("./steps.js");

/** @typedef {any} Page */

const ROOT = process.env.ROOT_TOKEN ?? "";

/** @type {(page: Page) => Promise<string>} */
const everything = async (page) =>
  (await page.content()) +
  (await page.evaluate(`JSON.stringify([sessionStorage, [...document.querySelectorAll("input, textarea")].map((it) => it.value)])`));

/** @type {(page: Page) => Promise<void>} */
async function policy(page) {
  const dialog = page.getByRole("dialog");
  const description = page.getByRole("textbox", { name: "Description" });
  const { ID } = JSON.parse(await api("PUT", "acl/policy", { Name: "team", Rules: 'operator = "write"' }));

  await page.goto(`${origin}/ui/#/access/policies/${ID}`);
  await description.fill("typed");
  await page.getByRole("link", { name: "Nodes" }).click();
  await page.goBack();
  await sees(page, "Discard my changes");
  await page.reload();
  assert.equal(await description.inputValue(), "typed");

  // Someone revokes the right while the dialog is open.
  await press(page, "Save…");
  await api("PUT", `acl/policy/${ID}`, { Name: "team", Rules: 'operator = "read"' });
  await press(dialog, "Save");
  await sees(dialog, "the policy has changed since you have read it");
  assert.match(await api("GET", `acl/policy/${ID}`), /operator = \\"read/);
  await press(dialog, "Cancel");

  await press(page, "Show their version");
  await description.fill("saved");
  await act(page, page, "Save…", "only if nobody changes", "Save");
  await seesSaved(page);
  await description.fill("changed again");
  await page.getByText(/^Saved\.$/).waitFor({ state: "detached" });
}

/** @type {(page: Page) => Promise<void>} */
async function tokens(page) {
  const value = page.getByRole("textbox", { name: "Value" });
  const other = await tokenWith("other", 'node_prefix "" { policy = "read" }');
  await api("PUT", "kv/vault/db", "hunter2");

  await page.goto(`${origin}/ui/#/keys/vault/db`);
  await value.fill("hunter3");
  await changeToken(page, other);
  await sees(page, "The token is not accepted");
  assert.doesNotMatch(await everything(page), /hunter|changed again/);
  assert.equal(await page.evaluate("document.activeElement.tagName"), "MAIN");

  // A token that may read the key continues the edit. Its own deletion is no conflict.
  await changeToken(page, ROOT);
  await sees(page, "edited, not saved");
  await act(page, page, "Delete…", "cannot be restored", "Delete");
  for (const text of ["This key does not exist", "Deleted."]) await sees(page, text);
  assert.equal(await value.inputValue(), "hunter3");

  await press(page, "Change token");
  await press(page, "Forget the token");
  await changeToken(page, ROOT);
  await sees(page, "This key does not exist");
  assert.doesNotMatch(await everything(page), /hunter/);
}

/** @type {(page: Page) => Promise<void>} */
async function places(page) {
  const set = (/** @type {number} */ number) => ({ KV: { Verb: "set", Key: `app/deep/key-${100 + number}` } });
  await api("PUT", "txn", Array.from({ length: 90 }, (_, number) => set(number)));

  await page.goto(`${origin}/ui/#/keys`);
  await page.getByRole("searchbox").fill("key-");
  await press(page, "Show 40 more");
  const last = page.getByRole("link", { name: "app/deep/key-189" });
  await last.click();
  await press(page, "Delete…");

  for (const comeBack of [() => page.goBack(), () => page.reload()]) {
    await comeBack();
    await last.waitFor();
    await page.waitForFunction(() => scrollY > 2000);
    assert.equal(await page.getByRole("dialog").count(), 0);
  }
}

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  async edits(page) {
    await page.goto(`${origin}/ui/`);
    await changeToken(page, ROOT);

    for (const part of [policy, tokens, places]) await part(page);
  },
};
