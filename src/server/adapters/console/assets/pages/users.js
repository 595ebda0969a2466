// The users, their rights and their tokens.

import { api, path } from "../lib/api.js";
import { clock, msToType, splitList, typedMs } from "../lib/format.js";
import { isOperator, patternsOf } from "../lib/rights.js";
import { replaceToken, session } from "../lib/session.js";
import { ask, showSecret } from "../ui/dialog.js";
import { editedList, fieldRow, listField, nameField, selectField, textField, watchEdits } from "../ui/fields.js";
import { actions, badge, button, chips, detail, empty, muted, pageHead } from "../ui/parts.js";
import { searchable } from "../ui/searchable.js";

const ROLES = [
  ["", "None"],
  ["monitor", "Monitor: sees all state"],
  ["operator", "Operator: has all rights"],
];
const OVERLAPS = [
  ["3600000", "For an hour"],
  ["86400000", "For a day"],
  ["0", "Not at all: it has leaked"],
];
const LISTS = ["publish", "append", "consume", "manage", "read", "hosts"];

function rightsFields(rights = {}) {
  return [
    listField(
      "Publish",
      "publish",
      rights.publish,
      "Channel names or patterns, such as orders, shop.*. It may also cancel jobs there by their id or subject.",
    ),
    listField("Append", "append", rights.append, "Channels that it may only add events to"),
    listField(
      "Consume",
      "consume",
      patternsOf(rights, "consume"),
      "Channels, or single proxies such as orders/billing",
    ),
    listField("Manage", "manage", rights.manage),
    listField("Read", "read", rights.read, "Channels that it may only browse and stream"),
    listField(
      "Hosts",
      "hosts",
      rights.hosts,
      "The hosts that an agent with this token may report.",
    ),
    fieldRow(
      selectField("Role", "role", ROLES, { value: rights.role }),
      textField("Connections per node", "connections", {
        type: "number",
        min: 1,
        placeholder: "default",
        value: rights.max_connections,
      }),
    ),
  ];
}

const limitOf = (text) => (text ? Number(text) : null);

function rightsOf(values) {
  return {
    ...Object.fromEntries(LISTS.map((name) => [name, splitList(values[name])])),
    role: values.role || null,
    max_connections: limitOf(values.connections),
  };
}

const LIFETIME = "Token lifetime";

function lifetimeField(ms) {
  const help = "How long the token works, such as 12h or 90d. Empty: it does not expire.";
  return textField(LIFETIME, "lifetime", { value: msToType(ms), help });
}

function showToken({ name, token }) {
  showSecret({
    title: `Token of ${name}`,
    text: "Copy it now: the cluster keeps only its digest.",
    secret: token,
  });
}

const ownWarning = (name) => name === session.user.name && " You are signed in as this user.";

function addUser() {
  ask({
    title: "New user",
    fields: [nameField(), rightsFields(), lifetimeField()],
    verb: "Create",
    async run(values) {
      const expires_in_ms = typedMs(LIFETIME, values.lifetime);
      showToken(await api.post("users", { name: values.name, ...rightsOf(values), expires_in_ms }));
    },
  });
}

/** The request for the edited fields alone, so that it undoes nothing that was changed meanwhile. */
async function changeOf({ name, rights: shown }, edits) {
  const { rights } = await api.get(path`users/${name}`);
  const change = {};
  for (const list of LISTS.filter((list) => list in edits)) {
    change[list] = editedList(patternsOf(shown, list), edits[list], patternsOf(rights, list));
  }
  // The field Consume has all proxies that are to stay.
  if ("consume" in edits && rights.consume_proxies) change.consume_proxies = [];
  if ("role" in edits) change.role = edits.role || null;
  if ("connections" in edits) change.max_connections = limitOf(edits.connections);
  return change;
}

function editUser(user) {
  const { name } = user;
  const fields = rightsFields(user.rights);
  const editsOf = watchEdits(fields);
  const change = (values) => changeOf(user, editsOf(values));
  ask({
    title: `Rights of ${name}`,
    text: ["If the rights become narrower, the user's connections are closed.", ownWarning(name)],
    fields,
    verb: "Save",
    forecast: async (values) => [await api.dryRun("PATCH", path`users/${name}`, await change(values))],
    async run(values) {
      await api.patch(path`users/${name}`, await change(values));
      return `User ${name} was changed.`;
    },
  });
}

function rotateToken({ name, lifetime_ms }) {
  const fields = [selectField("The old token keeps working", "overlap", OVERLAPS), lifetimeField(lifetime_ms)];
  const editsOf = watchEdits(fields);
  ask({
    title: `Give ${name} a new token?`,
    text: ["Its programs must change to the new one.", ownWarning(name)],
    fields,
    verb: "Rotate",
    async run(values) {
      const request = { overlap_ms: Number(values.overlap) };
      // Without this field, the new token gets the lifetime of the old one.
      if ("lifetime" in editsOf(values)) request.expires_in_ms = typedMs(LIFETIME, values.lifetime);
      const issued = await api.post(path`users/${name}/rotate`, request);
      // Somebody who signed in at an issuer does not use this token, and keeps their own name in the records.
      if (name === session.user.name && !session.user.identity) replaceToken(issued.token);
      showToken(issued);
    },
  });
}

function removeUser({ name }) {
  ask({
    title: `Remove user ${name}?`,
    text: [
      "Its token stops working and its connections are closed. This cannot be undone.",
      ownWarning(name),
    ],
    verb: "Remove",
    danger: true,
    forecast: () => Promise.all([api.dryRun("DELETE", path`users/${name}`)]),
    async run() {
      await api.delete(path`users/${name}`);
      return `User ${name} was removed.`;
    },
  });
}

function buttons(user) {
  const look = { kind: "quiet small", about: user.name };
  return actions(
    button("Edit", () => editUser(user), look),
    button("Rotate token", () => rotateToken(user), look),
    button("Remove", () => removeUser(user), { ...look, kind: "quiet small danger" }),
  );
}

function describe({ users }) {
  const granted =
    (list) =>
    ({ rights }) =>
      chips(patternsOf(rights, list), rights.role === "operator" ? "all" : "–");
  const nameCell = ({ name, no_token, expires_ms: end, previous_token_until_ms: until }) => [
    name,
    no_token && detail("no token"),
    end && detail(`token ${end > Date.now() ? "expires" : "expired"} ${clock(end)}`),
    until && detail(`old token works until ${clock(until)}`),
  ];
  return {
    rows: users,
    key: ({ name }) => name,
    none: empty(
      "No users",
      "Only root can connect. Give each program and person a user with the rights that it needs.",
    ),
    columns: [
      ["User", nameCell, "name"],
      [
        "Role",
        ({ rights: { role } }) =>
          role ? badge(role, role === "operator" ? "accent" : "plain") : muted("–"),
      ],
      ["Publish", granted("publish")],
      ["Append", granted("append")],
      ["Consume", granted("consume")],
      ["Manage", granted("manage")],
      ["Read", granted("read")],
      ["Hosts", granted("hosts")],
      isOperator() && ["Actions", buttons, "buttons stacked"],
    ],
  };
}

export function usersPage(visit) {
  const words = ({ name, rights }) => [name, rights.role, ...LISTS.map((list) => patternsOf(rights, list))];
  return [
    pageHead(
      {
        title: "Users",
        about: "Each has a token and rights by channel or proxy. The built-in user root is not listed.",
      },
      isOperator() && button("New user", addUser, { kind: "primary", symbol: "plus" }),
    ),
    searchable({
      ...visit,
      label: "Users",
      load: () => api.get("users"),
      everyMs: 5000,
      words,
      describe,
    }),
  ];
}
