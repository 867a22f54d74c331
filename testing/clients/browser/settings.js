// The chapters of `page.js` about values, folders, and tokens with their policies and roles.
"use strict";

const assert = require("assert");
const { MARKUP, act, api, copied, enter, isAccessible, origin, picture, press, sees, seesAsText, seesSaved } = require("./steps.js");

/** @typedef {any} Page */

/** @type {(page: Page, name: string) => Promise<void>} */
const follow = (page, name) => page.getByRole("main").getByRole("link", { name, exact: true }).first().click();

/** @type {(kind: string, name: string) => Promise<any>} */
const stored = async (kind, name) => JSON.parse(await api("GET", `acl/${kind}`)).find((/** @type {any} */ it) => (it.Name ?? it.Description) === name);

/** @type {Record<string, (page: Page) => Promise<void>>} */
module.exports = {
  async values(page) {
    const [value, numbers] = [page.getByRole("textbox", { name: "Value" }), page.locator(".numbers")];
    await api("PUT", "kv/limits", `{"id":18446744073709551615,"of":[],"text":${JSON.stringify(MARKUP)}}`);
    await page.goto(`${origin}/ui/#/keys/limits`);
    await press(page, "Format JSON");
    const formatted = `{\n  "id": 18446744073709551615,\n  "of": [],\n  "text": ${JSON.stringify(MARKUP)}\n}`;
    assert.equal(await copied(page, page, "value"), formatted);
    assert.equal(await numbers.innerText(), "1\n2\n3\n4\n5");
    for (const [text, verdict] of [
      ['[1, -2.5e3, "a\\u00e9\\n", true, null, {}]\n', /^Valid JSON/],
      ['{"a": [1, 2}', "line 1, column 12: expected a comma or ]"],
      ['{"a": 01}', "line 1, column 8: expected a comma or }"],
      ['{"a": "b', "line 1, column 7: expected a value"],
      ['{"a" 1}', "line 1, column 6: expected a colon"],
      [`{} ${MARKUP}`, "line 1, column 4: expected the end"],
      ["{a: 1}", "line 1, column 2: expected a name in double quotes"],
      ['{\n  "a": 1,\n}', "line 2, column 9: a comma after the last item"],
    ]) {
      await value.fill(text);
      await sees(page, verdict);
    }
    assert.equal(await numbers.locator(".critical").innerText(), "2");
    await act(page, page, "Save…", "The value is not valid JSON", "Save");
    assert.equal(await api("GET", "kv/limits?raw"), '{\n  "a": 1,\n}');
    await api("PUT", "kv/ini", `[section]\n${"a = 1\n".repeat(20_000)}`);
    await page.goto(`${origin}/ui/#/keys/ini`);
    await sees(page.getByRole("heading"), "ini");
    await sees(page, "flags 0");
    assert.doesNotMatch(await page.getByRole("main").innerText(), /JSON/);
    await value.evaluate((/** @type {Element} */ area) => void (area.scrollTop = area.scrollHeight));
    await sees(numbers, "20002");
  },

  async folders(page) {
    const folder = `app/a ?#%${MARKUP}`;
    const kept = [folder, `${folder}2/x`];
    for (const name of [...kept, `${folder}/`, `${folder}/one`, `${folder}/deep/two`]) await api("PUT", `kv/${encodeURIComponent(name)}`, "x");
    await page.goto(`${origin}/ui/#/keys/`);
    await sees(page, "1 name");
    assert.equal(await page.getByRole("button", { name: "Delete the folder…" }).count(), 0, "all keys are no folder");
    await follow(page, "app/");
    await follow(page, `a ?#%${MARKUP}/`);
    await sees(page, "deep/");
    await press(page, "Delete the folder…");
    await seesAsText(page, page.getByRole("dialog").locator("pre"), ["app/a ?#%"]);
    await press(page, "Cancel");
    await act(page, page, "Delete the folder…", "It has 3 keys", "Delete");
    await sees(page, "2 names");
    assert.deepEqual(JSON.parse(await api("GET", "kv/?keys")), kept);
  },

  async access(page) {
    const field = (/** @type {string} */ name) => page.getByRole("textbox", { name, exact: true });
    await page.goto(`${origin}/ui/dc1/acls/policies`);
    await sees(page, "This needs a token");
    await enter(page, page, process.env.ROOT_TOKEN ?? "");

    await press(page, "New policy");
    await field("Name").fill("shop");
    await field("Description").fill(`policy${MARKUP}`);
    await field("Rules").fill('key_prefix "" { policy = "all" }');
    await press(page, "Create…");
    await press(page.getByRole("dialog"), "Create");
    await sees(page.getByRole("dialog"), "Nothing was changed");
    await press(page, "Cancel");
    await field("Rules").fill('keys_prefix "" { policy = "read" }');
    await press(page, "Create…");
    await press(page.getByRole("dialog"), "Create");
    await sees(page.getByRole("dialog"), 'did you mean "key_prefix"?');
    await press(page, "Cancel");
    await field("Rules").fill(`# rules${MARKUP}\nacl = "read"`);
    await act(page, page, "Create…", `+ # rules${MARKUP}`, "Create");
    await sees(page, "Used by");
    await follow(page, "Policies");
    await seesAsText(page, page.getByRole("table"), ["policy"]);

    await follow(page, "Roles");
    await press(page, "New role");
    await field("Name").fill("seller");
    await field("Description").fill(`role${MARKUP}`);
    await page.getByRole("checkbox", { name: "shop" }).check();
    await seesAsText(page, page, ["policy"]);
    await act(page, page, "Create…", "no effect until", "Create");
    await sees(page, "Used by");
    await follow(page, "Roles");
    await seesAsText(page, page.getByRole("table"), ["role"]);

    await follow(page, "Tokens");
    await press(page, "New token");
    await field("Description").fill(`token${MARKUP}`);
    await page.getByRole("checkbox", { name: "seller" }).check();
    await field("Node identities").fill("host-1");
    await field("Expires after").fill("24h");
    await act(page, page, "Create…", "Its secret is generated", "Create");
    await seesAsText(page, page.getByRole("heading"), ["token"]);
    const token = await stored("tokens", `token${MARKUP}`);
    assert.deepEqual([token.Roles[0].Name, token.NodeIdentities, Boolean(token.ExpirationTime)], ["seller", [{ NodeName: "host-1", Datacenter: "dc1" }], true]);
    assert.equal(await copied(page, page, "secret"), token.SecretID);
    assert.ok(!(await page.content()).includes(token.SecretID), "the secret is shown only on request");
    await press(page, "Reveal");
    await sees(page, token.SecretID);

    // What the form does not edit is kept, and another person's change is not overwritten unseen.
    const more = { ServiceIdentities: [{ ServiceName: "web", Datacenters: ["dc1"] }], TemplatedPolicies: [{ TemplateName: "builtin/dns" }] };
    await api("PUT", `acl/token/${token.AccessorID}`, { ...token, ...more });
    await sees(page, "builtin/dns");
    await field("Description").fill("mine");
    await api("PUT", `acl/token/${token.AccessorID}`, { ...token, ...more, Description: "theirs" });
    await sees(page, "Someone else has changed this token");
    await act(page, page, "Overwrite their change…", "affected at once", "Save");
    await seesSaved(page);
    const changed = await stored("tokens", "mine");
    assert.deepEqual([changed.ServiceIdentities, changed.TemplatedPolicies[0].TemplateName, changed.ExpirationTime], [more.ServiceIdentities, "builtin/dns", token.ExpirationTime]);
    await act(page, page, "Clone…", "another secret", "Clone");
    await sees(page.getByRole("heading"), "Clone of mine");
    await act(page, page, "Delete…", "cannot be undone", "Delete");
    await sees(page, "3 tokens");

    const shop = await stored("policies", "shop");
    for (const [colorScheme, width] of [["dark", 320], ["light", 1360]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      for (const [path, text] of [["tokens", "yours"], [`tokens/${token.AccessorID}`, "Secret ID"], [`policies/${shop.ID}`, "role seller"]]) {
        await page.goto(`${origin}/ui/#/access/${path}`);
        await sees(page, text);
        await isAccessible(page, `${path}, ${colorScheme}`);
        if (picture) await page.screenshot({ path: `${picture}-${text.replace(" ", "-")}-${colorScheme}.png` });
      }
    }

    const author = JSON.parse(await api("PUT", "acl/token", { Description: `author${MARKUP}`, Policies: [{ Name: "global-management" }] }));
    await fetch(`${origin}/v1/kv/written`, { method: "PUT", body: "1", headers: { "X-Consul-Token": author.SecretID, Connection: "close" } });
    await page.goto(`${origin}/ui/#/keys/written`);
    await seesAsText(page, page, [`by ${author.AccessorID} (“author`]);
    await page.goto(`${origin}/ui/#/access/policies/${shop.ID}`);
    await sees(page, "role seller");

    // The new token may read ACLs, but not change them.
    await press(page, "Change token");
    await page.getByLabel("SecretID").fill(token.SecretID);
    await page.keyboard.press("Enter");
    await press(page, "Delete…");
    for (const text of ["0 tokens and 1 role", "your token lacks acl:write"]) await sees(page.getByRole("dialog"), text);
    await press(page.getByRole("dialog"), "Delete");
    await sees(page.getByRole("dialog"), /acl:write.*Nothing was changed/);
    await press(page, "Cancel");
    await follow(page, "Tokens");
    await follow(page, "mine");
    await sees(page, "hidden, because your token lacks acl:write");
    await page.goto(`${origin}/ui/#/access/roles/${encodeURIComponent(MARKUP)}`);
    await seesAsText(page, page, ["There is no role with the ID "]);
  },
};
