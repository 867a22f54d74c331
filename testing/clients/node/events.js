// Prints the data of server-sent events until one has a text, with the npm package `eventsource`.
//
//     node events.js URL TEXT
"use strict";

// @ts-ignore: the package is not installed for the type check.
const { EventSource } = require("eventsource");

const [url, last] = process.argv.slice(2);

// The package does not keep the process alive while it waits to reconnect.
setInterval(() => {}, 60_000);

new EventSource(url).onmessage = (/** @type {MessageEvent} */ event) => {
  console.log(JSON.stringify(JSON.parse(event.data)));
  if (event.data.includes(last)) process.exit(0);
};
