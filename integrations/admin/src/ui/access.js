// Tokens, policies and roles: their lists, and the view that creates, changes or deletes one.
//
// A secret is in no element until it is requested.

import { propose } from "./actions.js";
import { Failure, datacenter, drafts, following, place, read, tab, url } from "./api.js";
import { comparison } from "./code.js";
import {
  badge,
  button,
  capital,
  chips,
  copier,
  copyable,
  counted,
  facts,
  h,
  muted,
  notice,
  short,
  table,
  time,
  update,
} from "./dom.js";
import { FORMS } from "./forms.js";
import { searchable } from "./search.js";

/** @typedef {import("./api.js").View} View */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {"tokens" | "policies" | "roles"} Kind */

/** The lists, and what one of their objects is called. @type {Record<string, string>} */
const KINDS = { tokens: "token", policies: "policy", roles: "role" };

/** The ids with this prefix are those of built-in objects, which cannot be deleted. */
const BUILT_IN = "00000000-0000-0000-0000-0000000000";

/** The most policies, roles or users that are named for an object. */
const MOST_LINKS = 20;

/** What a token that may not write ACLs gets in place of a secret. */
const HIDDEN = "<hidden>";

const idOf = (/** @type {Ui.AclObject} */ it) => it.AccessorID ?? it.ID ?? "";
const nameOf = (/** @type {Ui.AclObject} */ it) => it.Name || it.Description || idOf(it);
const isOwn = (/** @type {Ui.AclObject} */ it) => it.SecretID === tab.get("token");

/** @type {(kind: string, it: Ui.AclObject) => HTMLElement} */
const link = (kind, it) => h("a", { href: place("access", `${kind}/${idOf(it)}`) }, short(nameOf(it)));

/** What a token or a role gets its rights from. @type {(it: Ui.AclObject) => string[]} */
const grants = (it) => [
  ...(it.Policies ?? []).map(nameOf),
  ...(it.Roles ?? []).map((role) => `role ${role.Name}`),
  ...(it.ServiceIdentities ?? []).map((one) => `service ${one.ServiceName}`),
  ...(it.NodeIdentities ?? []).map((one) => `node ${one.NodeName}`),
  ...(it.TemplatedPolicies ?? []).map((one) => one.TemplateName),
];

const rights = (/** @type {Ui.AclObject} */ it) =>
  chips(grants(it).slice(0, MOST_LINKS), grants(it).length - MOST_LINKS);
const expiry = (/** @type {Ui.AclObject} */ it) => (it.ExpirationTime ? time(it.ExpirationTime) : "never");

/** The columns of each list after the name. @type {Record<string, Record<string, (it: Ui.AclObject) => Child>>} */
const COLUMNS = {
  tokens: {
    "Accessor ID": (it) => [
      h("code", {}, `${it.AccessorID?.slice(0, 4)}…${it.AccessorID?.slice(-8)}`),
      copier("accessor ID", idOf(it)),
    ],
    Rights: rights,
    Scope: (it) => (it.Local ? "local" : "global"),
    Expires: expiry,
  },
  policies: {
    Description: (it) => short(it.Description ?? ""),
    Datacenters: (it) => (it.Datacenters?.length ? chips(it.Datacenters) : "all"),
  },
  roles: { Description: (it) => short(it.Description ?? ""), Rights: rights },
};

/**
 * A view below the links to the three lists, which says so if ACLs are off.
 * @type {(kind: string, title: string, content: Child, refresh: NonNullable<View["update"]>) => View}
 */
function framed(kind, title, content, refresh) {
  const links = Object.keys(KINDS).map((it) =>
    h("a", { href: place("access", it), "aria-current": it === kind && "true" }, capital(it)),
  );
  const off = h("div");
  const body = h("div", { hidden: true }, content);
  /** @type {View["update"]} */
  const guarded = async (isFirst, signal) => {
    try {
      await refresh(isFirst || body.hidden === true, signal);
      body.hidden = false;
      view.pause = undefined;
      update(off);
    } catch (error) {
      if (!(error instanceof Failure) || error.status !== 401) throw error;
      body.hidden = true;
      view.pause = Infinity;
      update(
        off,
        notice(
          "warning",
          "ACLs are off: each client that reaches an agent may read and change everything. To turn them on, run ",
          copyable("command", "rutter operator secure"),
        ),
      );
    }
  };
  /** @type {View} */
  const view = {
    title,
    content: [h("h1", {}, "Access"), h("nav", { class: "tabs", "aria-label": "Kinds" }, links), off, body],
    update: guarded,
  };
  return view;
}

/** @type {(kind: Kind, parameters: URLSearchParams) => View} */
function list(kind, parameters) {
  const word = KINDS[kind];
  const columns = COLUMNS[kind];
  /** @type {(it: Ui.AclObject) => [string, ...Child[]]} */
  const cells = (it) => [
    idOf(it),
    [link(kind, it), " ", isOwn(it) && badge("passing", "yours")],
    ...Object.values(columns).map((cell) => cell(it)),
  ];
  const found = searchable(
    {
      word,
      text: (/** @type {Ui.AclObject} */ it) =>
        [idOf(it), it.Name, it.Description, ...grants(it)].join("\n").toLowerCase(),
      render: (rows) => rows.length > 0 && table([capital(word), ...Object.keys(columns)], rows.map(cells), kind),
    },
    parameters,
  );
  found.element.firstElementChild?.append(
    button(`New ${word}`, () => void (location.hash = place("access", `${kind}/new`)), "primary"),
  );
  const show = (/** @type {Ui.AclObject[] | null} */ all) =>
    found.set((all ?? []).sort((one, other) => nameOf(one).localeCompare(nameOf(other))));
  return framed(kind, capital(kind), found.element, following(`acl/${kind}`, "", {}, show));
}

/**
 * The tokens and roles that have a policy, or the tokens that have a role.
 * @type {(kind: string, id: string, known: Ui.AclLists) => [string, Ui.AclObject][]}
 */
function usersOf(kind, id, known) {
  if (kind === "tokens") return [];

  const has = (/** @type {Ui.AclObject} */ it) =>
    (kind === "roles" ? it.Roles : it.Policies)?.some((link) => link.ID === id);
  /** @type {(of: Kind, all: Ui.AclObject[]) => [string, Ui.AclObject][]} */
  const among = (of, all) => all.filter(has).map((it) => [of, it]);
  return [...among("roles", known.roles), ...among("tokens", known.tokens)];
}

/** One object; a new one if its id is empty. */
class Editor {
  about = h("div");
  fields = h("div");
  buttons = h("div", { class: "row" });
  element = h(
    "form",
    {
      class: "card access",
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        this.save();
      },
      oninput: () => this.edited(),
    },
    this.about,
    this.fields,
    this.buttons,
  );
  /** @type {import("./forms.js").Field[]} */
  form = [];
  /**
   * The object as it is now, the hash of the version that the form was made from, its first value, and all three lists.
   * @type {{ latest?: Ui.AclObject | null, base?: string, unedited?: string, known: Ui.AclLists }}
   */
  state = { known: { tokens: [], policies: [], roles: [], datacenter: "" } };
  isRevealed = false;
  isSaved = false;
  /**
   * The indexes of the versions that this editor has overwritten, until a read returns another version. They are not
   * compared by order, because the indexes of a rebuilt cluster begin again.
   * @type {Set<number | undefined>}
   */
  overwritten = new Set();

  constructor(/** @type {string} */ kind, /** @type {string} */ id) {
    this.kind = kind;
    this.word = KINDS[kind];
    this.id = id;
    this.slot = drafts.slot(`${kind}:${id}`);
  }

  /** The object, for the controls that are only shown while it exists. */
  get latest() {
    return /** @type {Ui.AclObject} */ (this.state.latest);
  }

  get value() {
    return Object.assign({}, ...this.form.map((field) => field.value()));
  }

  /** Takes the result of a read, which may be older than the last write. */
  receive(/** @type {Ui.AclObject | null | undefined} */ found, /** @type {Ui.AclLists} */ known) {
    if (found && this.overwritten.has(found.ModifyIndex)) return this.setLatest(this.latest, known);

    this.overwritten.clear();
    this.setLatest(found, known);
  }

  get isEdited() {
    return this.form.length > 0 && JSON.stringify(this.value) !== this.state.unedited;
  }

  /** Takes the present state. An edited form stays. */
  setLatest(/** @type {Ui.AclObject | null | undefined} */ latest, /** @type {Ui.AclLists} */ known) {
    this.state = { ...this.state, latest, known };

    const draft = latest && !this.form.length && drafts.get(this.slot);
    if (draft) {
      this.fill({ ...latest, ...draft.value });
      this.state = { ...this.state, base: draft.base, unedited: draft.unedited };
      this.keepDraft();
    } else if (latest && !this.isEdited && (!this.form.length || latest.Hash !== this.state.base)) {
      this.reset();
    }
    this.show();
  }

  fill(/** @type {Ui.AclObject} */ object) {
    this.form = FORMS[this.kind](object, this.state.known);
    this.fields.replaceChildren(
      h(
        "div",
        {},
        this.form.map((field) => field.element),
      ),
    );
  }

  reset() {
    this.fill(this.latest);
    this.state = { ...this.state, base: this.latest.Hash, unedited: JSON.stringify(this.value) };
    this.keepDraft();
  }

  keepDraft() {
    const { base, unedited } = this.state;
    drafts.set(this.slot, this.isEdited ? { base, unedited, value: this.value } : null);
  }

  edited() {
    this.isSaved = false;
    this.keepDraft();
    this.show();
  }

  secret() {
    const { SecretID } = this.latest;
    if (!SecretID || SecretID === HIDDEN) return SecretID && muted("hidden, because your token lacks acl:write");
    const toggle = () => {
      this.isRevealed = !this.isRevealed;
      this.show();
    };
    return [
      h("code", {}, this.isRevealed ? short(SecretID) : "••••••••••••"),
      copier("secret", SecretID),
      button(this.isRevealed ? "Hide" : "Reveal", toggle, "small"),
    ];
  }

  show() {
    const {
      word,
      id,
      state: { latest, base, known },
    } = this;
    this.fields.hidden = !latest;
    if (!latest) {
      update(this.about, notice("critical", `There is no ${word} with the ID ${short(id)}.`));
      return update(this.buttons);
    }
    const users = usersOf(this.kind, id, known);
    const hasConflict = latest.Hash !== base;
    update(
      this.about,
      h("h2", {}, id ? [muted(`${capital(word)} `), short(nameOf(latest))] : `New ${word}`),
      hasConflict
        ? notice(
            "warning",
            `Someone else has changed this ${word} since you began. Your form is kept and not saved. `,
            button("Show their version", () => this.discard()),
          )
        : this.isSaved && notice("passing", "Saved."),
      id &&
        facts(
          word === "token"
            ? [
                ["Accessor ID", copyable("accessor ID", id)],
                ["Secret ID", this.secret()],
                ["Scope", latest.Local ? "local" : "global"],
                ["Auth method", short(latest.AuthMethod ?? "")],
                ["Created", latest.CreateTime && time(latest.CreateTime)],
                ["Expires", expiry(latest)],
              ]
            : [
                ["ID", copyable("ID", id)],
                [
                  "Used by",
                  users.length
                    ? [
                        users
                          .slice(0, MOST_LINKS)
                          .map(([of, it], at) => [at > 0 && ", ", `${KINDS[of]} `, link(of, it)]),
                        users.length > MOST_LINKS && ` and ${users.length - MOST_LINKS} more`,
                      ]
                    : "nothing",
                ],
              ],
        ),
    );
    update(
      this.buttons,
      h("button", { class: "primary" }, !id ? "Create…" : hasConflict ? "Overwrite their change…" : "Save…"),
      this.isEdited &&
        h("button", { type: "button", key: "discard", onclick: () => this.discard() }, "Discard my changes"),
      id && word === "token" && h("button", { type: "button", key: "clone", onclick: () => this.clone() }, "Clone…"),
      id &&
        !id.startsWith(BUILT_IN) &&
        h("button", { type: "button", key: "delete", class: "danger end", onclick: () => this.remove() }, "Delete…"),
    );
  }

  discard() {
    this.reset();
    this.show();
  }

  /** What an object grants, as lines that can be compared. A form has only the ids of policies and roles. */
  written(/** @type {Ui.AclObject} */ it) {
    if (this.word === "policy") return it.Rules ?? "";

    const { policies, roles } = this.state.known;
    /** @type {(all: (Api.Policy | Api.Role)[], links?: Api.Link[]) => Api.Link[]} */
    const named = (all, links = []) => all.filter((one) => links.some((link) => link.ID === one.ID));
    return grants({ ...it, Policies: named(policies, it.Policies), Roles: named(roles, it.Roles) })
      .sort()
      .join("\n");
  }

  /** The clients that a change concerns. */
  concerned() {
    const users = usersOf(this.kind, this.id, this.state.known);
    const count = (/** @type {string} */ of) => counted(users.filter(([kind]) => kind === of).length, KINDS[of]);
    if (this.word === "token")
      return isOwn(this.latest)
        ? "This is the token that this page uses."
        : "Clients that use the token are affected at once.";
    return `It applies at once to ${count("tokens")}${this.word === "policy" ? ` and ${count("roles")}` : ""}.`;
  }

  /** Goes to the object in a response. */
  follow = (/** @type {string} */ response) =>
    void (location.hash = place("access", `${this.kind}/${idOf(JSON.parse(response))}`));

  save() {
    const { word, id, value, latest } = this;
    // The next action must start from the saved version, even if no read has returned it yet.
    const showSaved = (/** @type {string} */ response) => {
      /** @type {Ui.AclObject} */
      const saved = JSON.parse(response);
      if (saved.ModifyIndex !== latest.ModifyIndex) this.overwritten.add(latest.ModifyIndex);

      this.state = { ...this.state, base: saved.Hash, unedited: JSON.stringify(value) };
      this.isSaved = true;
      this.keepDraft();
      this.setLatest(saved, this.state.known);
    };

    // A policy that was stored with an unknown rule can still be renamed.
    const parameters = {
      "known-rules-only": word === "policy" && value.Rules !== latest.Rules,
      "if-hash": latest.Hash,
    };
    const showCreated = (/** @type {string} */ response) => {
      drafts.set(this.slot, null);
      this.follow(response);
    };

    propose({
      title: id ? `Change the ${word} ${short(nameOf(latest))}` : `Create a ${word}`,
      effects: [
        id
          ? this.concerned()
          : word === "token"
            ? "Its secret is generated, and can be copied afterwards."
            : "It has no effect until a token has it.",
        id && latest.Hash !== this.state.base && h("b", {}, "This replaces the change that someone else has made."),
        id && `It is saved only if nobody changes the ${word} meanwhile.`,
      ],
      writes: ["acl", ""],
      details: comparison(this.written(latest), this.written(value)),
      verb: id ? "Save" : "Create",
      requests: () => [
        { method: "PUT", target: url(id ? `acl/${word}/` : `acl/${word}`, id, parameters), json: value },
      ],
      done: id ? showSaved : showCreated,
    });
  }

  clone() {
    const name = nameOf(this.latest);
    propose({
      title: `Clone the token ${short(name)}`,
      effects: ["A token with another secret is created. It has the saved rights of this one."],
      writes: ["acl", ""],
      verb: "Clone",
      requests: () => [
        {
          method: "PUT",
          target: url(`acl/token/${encodeURIComponent(this.id)}/clone`),
          json: { Description: `Clone of ${name}` },
        },
      ],
      done: this.follow,
    });
  }

  remove() {
    propose({
      title: `Delete the ${this.word} ${short(nameOf(this.latest))}`,
      effects: ["The rights that it gives end. This cannot be undone.", this.concerned()],
      writes: ["acl", ""],
      verb: "Delete",
      requests: () => [{ method: "DELETE", target: url(`acl/${this.word}/`, this.id) }],
      done: () => {
        drafts.set(this.slot, null);
        location.hash = place("access", this.kind);
      },
    });
  }
}

/** @type {(kind: Kind, id: string) => View} */
function one(kind, id) {
  const editor = new Editor(kind, id);
  // The list says whether the object exists; a request for a missing token is rejected like one with an invalid token.
  return framed(
    kind,
    capital(KINDS[kind]),
    editor.element,
    following(`acl/${kind}`, "", {}, async (own, signal) => {
      /** @type {<P extends `acl/${Kind}`>(path: P) => Promise<Api.Reads[P]>} */
      const listed = async (path) =>
        (path === `acl/${kind}`
          ? /** @type {Api.Reads[typeof path]} */ (own)
          : (await read(path, "", {}, signal)).data) ?? [];
      const [tokens, policies, roles, datacenters] = await Promise.all([
        listed("acl/tokens"),
        listed("acl/policies"),
        listed("acl/roles"),
        read("catalog/datacenters", "", { dc: null }, signal),
      ]);

      /** @type {Ui.AclObject | null | undefined} */
      let latest = id ? own?.find((it) => idOf(it) === id) : {};
      if (latest && id && kind === "policies") latest = (await read("acl/policy/", id, {}, signal)).data;
      editor.receive(latest, { tokens, policies, roles, datacenter: datacenter() || datacenters.data[0] });
    }),
  );
}

/** @type {(name: string, parameters: URLSearchParams) => View} */
export function access(name, parameters) {
  const [given, id] = name.split("/");
  const kind = Object.hasOwn(KINDS, given) ? /** @type {Kind} */ (given) : "tokens";
  return id ? one(kind, id === "new" ? "" : id) : list(kind, parameters);
}
