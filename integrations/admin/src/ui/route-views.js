// The views of the section Routes.

import { route } from "./route.js";
import { routes } from "./routes.js";

/** @type {typeof import("./views.js").SECTIONS} */
export const SECTIONS = {
  routes: (name, parameters) => (name ? route(name, parameters) : routes(parameters)),
};
