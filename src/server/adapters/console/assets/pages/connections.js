// The clients that are connected to any node, and closing a connection.

import { api, path } from "../lib/api.js";
import { duration, visible } from "../lib/format.js";
import { isOperator } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { amount, button, chips, detail, empty, muted, note, pageHead } from "../ui/parts.js";
import { searchable } from "../ui/searchable.js";

/** The channels that a row names. The search looks at all that the node has listed. */
const NAMED_MAX = 3;

const published = ({ publishes }) => [...new Set(publishes.map(({ channel }) => channel))];
const consumed = ({ consumes }) =>
  consumes.map(({ channel, proxy }) => (proxy ? `${channel}/${proxy}` : channel));

function some(names) {
  return [chips(names.slice(0, NAMED_MAX)), names.length > NAMED_MAX && detail("and more")];
}

function close({ id, user, addr }) {
  ask({
    title: "Close this connection?",
    text: `The client of ${user} at ${addr} may connect again. Its unsettled events are delivered again.`,
    verb: "Close connection",
    danger: true,
    async run() {
      await api.delete(path`connections/${id}`);
      return "The connection was closed.";
    },
  });
}

function describe({ connections, unanswered }) {
  const closeButton = (row) =>
    button("Close", () => close(row), {
      kind: "quiet small danger",
      about: `${row.user} at ${row.addr}`,
    });
  const route = ({ adapter, node, via }) =>
    `${adapter} to node ${node}${via === null ? "" : ` via ${via}`}`;
  return {
    above: unanswered.map(({ node, reason }) =>
      note("warn", `The connections of node ${node} are missing: ${reason}`),
    ),
    rows: connections,
    key: ({ id }) => id,
    none: empty("No connections", "No client is connected."),
    columns: [
      ["Client", ({ user, name, kind }) => [user, detail(visible(name) || kind)], "name"],
      ["From", (row) => [row.addr, detail(route(row))], "tight"],
      ["Publishes", (row) => some(published(row))],
      ["Consumes", (row) => some(consumed(row))],
      ["In flight", ({ in_flight }) => amount(in_flight), "number"],
      ["Age", ({ age_ms }) => muted(duration(age_ms)), "number"],
      isOperator() && ["Actions", closeButton, "buttons"],
    ],
  };
}

export function connectionsPage(visit) {
  const words = (row) => [
    row.id,
    row.user,
    row.name,
    row.addr,
    row.adapter,
    ...published(row),
    ...consumed(row),
  ];
  return [
    pageHead({ title: "Connections", about: "The clients of all nodes." }),
    searchable({
      ...visit,
      label: "Connections",
      load: () => api.get("connections"),
      everyMs: 3000,
      words,
      describe,
    }),
  ];
}
