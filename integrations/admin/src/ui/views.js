// The views that are not needed for the first one, by their sections.

import { access } from "./access.js";
import { cluster, doctor } from "./cluster.js";
import { folder } from "./folder.js";
import { key } from "./keys.js";
import { node, service } from "./service.js";
import { sessions } from "./sessions.js";
import { everything } from "./timeline.js";

/** @type {Record<string, (name: string, parameters: URLSearchParams) => import("./api.js").View>} */
export const SECTIONS = {
  services: service,
  nodes: node,
  keys: (name, parameters) =>
    parameters.has("edit") || (name && !name.endsWith("/")) ? key(name) : folder(name, parameters),
  sessions: (_, parameters) => sessions(parameters),
  access,
  history: everything,
  doctor,
  cluster,
};
