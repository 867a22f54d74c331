// Checks and indents JSON by its tokens. `JSON.parse` reports no position in some browsers, and rounds large numbers.

const TOKEN =
  /[ \t\r\n]*("[ !#-[\]-\uffff]*(?:\\(?:["\\/bfnrt]|u[\da-fA-F]{4})[ !#-[\]-\uffff]*)*"|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null|[^ \t\r\n])/gy;

/** Deeper levels are not indented further. */
const DEEPEST = 32;

/** Whether a text begins as an object or an array, and not as a template or a section of an INI file. */
export const looksLikeJson = (/** @type {string} */ text) =>
  /^\s*(\{(?![{%#])|\[\s*(["{\]]|\[(?![a-z])|-?\d+(\.\d+)?\s*[,\]]|true\b|false\b|null\b))/.test(text);

/**
 * The first error in a text; `null` if it is JSON.
 * @type {(text: string) => { line: number, text: string } | null}
 */
export function jsonError(text) {
  /** The brackets that are still to be closed. @type {string[]} */
  const open = [];
  /** @type {"value" | "name" | "colon" | "comma" | "end"} */
  let expected = "value";
  let mayClose = false;

  const afterValue = () => (open.length ? "comma" : "end");
  const describeExpected = () =>
    ({
      value: "a value",
      name: "a name in double quotes",
      colon: "a colon",
      comma: `a comma or ${open.at(-1)}`,
      end: "the end",
    })[expected];
  const error = (/** @type {number} */ at, what = `expected ${describeExpected()}`) => {
    const lines = text.slice(0, at).split("\n");
    return { line: lines.length, text: `line ${lines.length}, column ${lines[lines.length - 1].length + 1}: ${what}` };
  };

  for (const { 0: whole, 1: token, index } of text.matchAll(TOKEN)) {
    const isAfterValue = expected === "comma";
    if (token === open.at(-1) && (mayClose || isAfterValue)) {
      open.pop();
      expected = afterValue();
    } else if (token === "," && isAfterValue) expected = open.at(-1) === "}" ? "name" : "value";
    else if (token === ":" && expected === "colon") expected = "value";
    else if (/^"./s.test(token) && expected === "name") expected = "colon";
    else if (expected === "value" && (token === "{" || token === "[")) {
      open.push(token === "{" ? "}" : "]");
      expected = token === "{" ? "name" : "value";
    } else if (expected === "value" && /^(\d|..)/s.test(token)) expected = afterValue();
    else if (token === open.at(-1) && text[index - 1] === ",") return error(index - 1, "a comma after the last item");
    else return error(index + whole.length - token.length);
    mayClose = token === "{" || token === "[";
  }
  return expected === "end" ? null : error(text.trimEnd().length);
}

/** Valid JSON with two spaces for each level. Its names, numbers and strings stay as they are written. */
export function formatted(/** @type {string} */ text) {
  let depth = 0;
  let last = "";
  return text.replace(TOKEN, (_, /** @type {string} */ token) => {
    const opened = last === "{" || last === "[";
    const closes = token === "}" || token === "]";
    depth += Number(opened) - Number(closes);
    const space =
      opened !== closes || last === "," ? `\n${"  ".repeat(Math.min(depth, DEEPEST))}` : last === ":" ? " " : "";
    last = token;
    return space + token;
  });
}
