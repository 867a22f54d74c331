// The forms for a token, a policy and a role.

import { place } from "./api.js";
import { codeArea } from "./code.js";
import { digits, h, muted, short, update } from "./dom.js";
import { wordsOf } from "./search.js";

/**
 * A part of a form, and the members of the request that it sets.
 * @typedef {{ element: import("./dom.js").Child, value: () => object }} Field
 */

/** The most policies or roles that are offered at a time, besides the chosen ones. */
const MOST_OFFERED = 50;

const listed = (/** @type {string} */ text) => text.split(/[\s,]+/).filter(Boolean);

/** @type {(label: string, value: string | undefined, read: (text: string) => object, attributes?: object) => Field} */
function line(label, value, read, attributes = {}) {
  const input = h("input", { value, ...attributes });
  return { element: h("label", { class: "field" }, label, input), value: () => read(input.value.trim()) };
}

/**
 * A choice of policies or of roles.
 * @type {(member: "Policies" | "Roles", all: (Api.Policy | Api.Role)[], links?: Api.Link[]) => Field}
 */
function choice(member, all, links = []) {
  const kind = member.toLowerCase();
  const chosen = new Set(links.map((it) => it.ID));
  const sorted = [...all].sort(
    (one, other) => Number(chosen.has(other.ID)) - Number(chosen.has(one.ID)) || one.Name.localeCompare(other.Name),
  );
  const search = h("input", { "aria-label": `Find ${kind}`, placeholder: `Find ${kind}` });
  const list = h("ul", { class: "plain" });
  const show = () => {
    const words = wordsOf(search.value);
    const others = sorted.filter(
      (it) => !chosen.has(it.ID) && words.every((word) => `${it.Name} ${it.Description}`.toLowerCase().includes(word)),
    );
    const offered = new Set(others.slice(0, MOST_OFFERED));
    /** @type {(it: Api.Policy | Api.Role) => HTMLElement} */
    const item = (it) =>
      h(
        "li",
        { key: it.ID },
        h(
          "label",
          {},
          h("input", {
            type: "checkbox",
            checked: chosen.has(it.ID),
            onclick: () => void (chosen.delete(it.ID) || chosen.add(it.ID)),
          }),
          " ",
          short(it.Name),
        ),
        " ",
        muted(short(it.Description ?? "")),
        " ",
        h("a", { href: place("access", `${kind}/${it.ID}`), "aria-label": `Show ${short(it.Name)}` }, "show"),
      );
    update(
      list,
      sorted.filter((it) => chosen.has(it.ID) || offered.has(it)).map(item),
      others.length > MOST_OFFERED && h("li", {}, muted(`and ${digits(others.length - MOST_OFFERED)} more`)),
      !all.length && h("li", {}, muted(`There are no ${kind}.`)),
    );
  };
  search.oninput = show;
  show();
  return {
    element: h("fieldset", {}, h("legend", {}, member), all.length > 0 && search, list),
    value: () => ({ [member]: [...chosen].map((ID) => ({ ID })) }),
  };
}

/**
 * The identities and templated policies of a token or a role.
 * @type {(old: Ui.AclObject, datacenter: string) => Field[]}
 */
function identities({ ServiceIdentities = [], NodeIdentities = [], TemplatedPolicies = [] }, datacenter) {
  // An identity that stays keeps its datacenters.
  /** @type {<T extends object>(old: T[], key: keyof T, text: string, added?: object) => object[]} */
  const named = (old, key, text, added) =>
    [...new Set(listed(text))].flatMap(
      /** @returns {object} */ (name) =>
        old.some((it) => it[key] === name) ? old.filter((it) => it[key] === name) : { [key]: name, ...added },
    );
  /** @type {<T>(old: T[], key: keyof T) => string} */
  const names = (old, key) => old.map((it) => it[key]).join(", ");
  const hint = { placeholder: "Names, separated by commas" };
  const templates = TemplatedPolicies.map((it) =>
    short([it.TemplateName, it.TemplateVariables?.name].filter(Boolean).join(" for ")),
  );
  return [
    line(
      "Service identities",
      names(ServiceIdentities, "ServiceName"),
      (text) => ({ ServiceIdentities: named(ServiceIdentities, "ServiceName", text) }),
      hint,
    ),
    line(
      "Node identities",
      names(NodeIdentities, "NodeName"),
      (text) => ({ NodeIdentities: named(NodeIdentities, "NodeName", text, { Datacenter: datacenter }) }),
      hint,
    ),
    {
      element: templates.length > 0 && h("p", {}, muted("Templated policies, which are kept: "), templates.join(", ")),
      value: () => (templates.length ? { TemplatedPolicies } : {}),
    },
  ];
}

/** @type {(old: Ui.AclObject) => Field} */
function rules(old) {
  const code = codeArea("Rules", () => true);
  code.area.value = old.Rules ?? "";
  code.area.placeholder = 'service_prefix "" { policy = "read" }';
  code.show();
  return { element: h("div", { class: "field" }, "Rules", code.element), value: () => ({ Rules: code.area.value }) };
}

/** What only a new token can be given. @type {(old: Ui.AclObject) => Field[]} */
function lifetime(old) {
  if (old.AccessorID) return [{ element: null, value: () => ({ Local: old.Local }) }];
  const local = h("input", { type: "checkbox", checked: old.Local });
  return [
    line("Expires after", old.ExpirationTTL, (text) => (text ? { ExpirationTTL: text } : {}), {
      placeholder: "Never; or a duration such as 30m or 24h",
      pattern: "\\s*(\\d+(\\.\\d+)?[hms])+\\s*",
      title: "A duration in h, m or s, such as 24h",
    }),
    {
      element: h("label", { class: "field" }, local, " Valid only in this datacenter"),
      value: () => ({ Local: local.checked }),
    },
  ];
}

const name = (/** @type {Ui.AclObject} */ old) => line("Name", old.Name, (Name) => ({ Name }), { required: true });
const description = (/** @type {Ui.AclObject} */ old) =>
  line("Description", old.Description, (Description) => ({ Description }));

/**
 * The fields of each kind. `old` is empty for a new object.
 * @type {Record<string, (old: Ui.AclObject, known: Ui.AclLists) => Field[]>}
 */
export const FORMS = {
  tokens: (old, { policies, roles, datacenter }) => [
    description(old),
    choice("Policies", policies, old.Policies),
    choice("Roles", roles, old.Roles),
    ...identities(old, datacenter),
    ...lifetime(old),
  ],
  policies: (old) => [
    name(old),
    description(old),
    rules(old),
    line("Datacenters", old.Datacenters?.join(", "), (text) => ({ Datacenters: listed(text) }), {
      placeholder: "All; or names, separated by commas",
    }),
  ],
  roles: (old, { policies, datacenter }) => [
    name(old),
    description(old),
    choice("Policies", policies, old.Policies),
    ...identities(old, datacenter),
  ],
};
