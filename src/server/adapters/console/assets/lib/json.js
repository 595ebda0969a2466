// JSON as its author wrote it. `JSON.parse` alone would round long numbers and reorder keys.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:,]|[^\s"{}[\]:,]+/g;
/** Deeper levels are not indented further, which bounds the size of the result. */
const INDENT_MAX = 32;

const opens = (token) => token === "{" || token === "[";
const closes = (token) => token === "}" || token === "]";

export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Parses an answer with events. The `data` of each event is left as its JSON text. */
export function parseWithRawData(text) {
  const tokens = text.matchAll(TOKEN);
  const next = () => tokens.next().value;
  let result = "";
  let copied = 0;
  for (let token = next(); token; token = next()) {
    if (token[0] !== '"data"' || next()[0] !== ":") continue;
    const first = next();
    let last = first;
    for (let depth = Number(opens(first[0])); depth > 0;) {
      last = next();
      depth += opens(last[0]) - closes(last[0]);
    }
    const end = last.index + last[0].length;
    result += text.slice(copied, first.index) + JSON.stringify(text.slice(first.index, end));
    copied = end;
  }
  return JSON.parse(result + text.slice(copied));
}

/** Indents valid JSON. Yields pieces as `[kind, text]`, where the kind may be empty. */
export function* indented(text) {
  const tokens = text.match(TOKEN);
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  for (const [index, token] of tokens.entries()) {
    const [before, after] = [tokens[index - 1], tokens[index + 1]];
    if (opens(token)) {
      depth += 1;
      yield ["", closes(after) ? token : token + newLine()];
    } else if (closes(token)) {
      depth -= 1;
      yield ["", opens(before) ? token : newLine() + token];
    } else if (token === ",") {
      yield ["", token + newLine()];
    } else if (token === ":") {
      yield ["", ": "];
    } else if (token.startsWith('"')) {
      yield [after === ":" ? "key" : "string", token];
    } else {
      yield ["literal", token];
    }
  }
}
