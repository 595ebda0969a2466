// What surrounds every page: the navigation, the user, and the state of the cluster.

import { cluster, onClusterChange } from "../lib/cluster.js";
import { visible } from "../lib/format.js";
import { href } from "../lib/route.js";
import { session, signOut } from "../lib/session.js";
import { toggleTheme } from "../lib/theme.js";
import { banner } from "./banner.js";
import { h, patch } from "./dom.js";
import { icon } from "./icons.js";
import { showShortcuts } from "./keys.js";
import { detail, iconButton, state } from "./parts.js";
import { toast } from "./toast.js";

export function brand() {
  return h("div", { class: "brand" }, h("img", { src: "console/icon.svg", alt: "" }), "Aqueduct");
}

function navigation(sections, current) {
  return sections.map(({ path, title, symbol, group }, index) => [
    group !== sections[index - 1]?.group && h("span", { class: "nav-group" }, group),
    h("a", { href: href([path]), "aria-current": path === current && "page" }, icon(symbol), title),
  ]);
}

function connection() {
  const { reachable, refusal, hasLeader, status } = cluster;
  if (!reachable) return state("Not connected", "bad");
  if (refusal) return state("Refused", "bad");
  if (!hasLeader) return state("No leader", "warn");
  return state(status ? `Connected to node ${status.answered_by}` : "Connected", "good");
}

function account(sections) {
  const { name, rights, identity } = session.user;
  const role = rights.role ?? "user";
  const [who, what] = identity ? [visible(identity.name), `as ${name} (${role})`] : [name, role];
  return h(
    "div",
    { class: "account" },
    h("div", { class: "who" }, h("strong", {}, who), detail(what)),
    iconButton("Keyboard shortcuts", "keyboard", () => showShortcuts(sections)),
    iconButton("Switch between light and dark", "theme", toggleTheme),
    session.hasToken && iconButton("Sign out", "leave", signOut),
  );
}

export function shell(sections) {
  const nav = h("nav", { "aria-label": "Main" });
  const status = h("div", { class: "connection" });
  const identity = h("div", { class: "identity", role: "group", "aria-label": "This cluster" });
  const alerts = h("div", { class: "banners" });
  const main = h("main");
  const focusPage = () => main.querySelector("h1").focus({ preventScroll: true });

  function showIdentity() {
    const { id, name } = cluster;
    patch(identity, h("strong", {}, name), detail(name === id ? "Cluster" : `Cluster ${id}`));
    // The name comes first, because a narrow tab cuts the end.
    const parts = [name, main.querySelector("h1")?.textContent, "Aqueduct"];
    document.title = parts.filter(Boolean).join(" · ");
  }

  let announced;
  function update() {
    showIdentity();
    patch(status, connection());
    patch(alerts, banner());
    main.classList.toggle("stale", !cluster.reachable || cluster.refusal !== null);
    const election = cluster.elections.at(-1);
    if (election !== announced) toast(`Node ${election.leader} is the leader now.`);
    announced = election;
  }
  onClusterChange(update);
  window.addEventListener("hashchange", update);

  return {
    element: h(
      "div",
      { class: "shell" },
      h("button", { class: "button skip", onclick: focusPage }, "Skip to the page"),
      h("aside", { class: "sidebar" }, brand(), identity, nav, status, account(sections)),
      h("div", { class: "content" }, alerts, main),
    ),
    show(current, page) {
      patch(nav, navigation(sections, current));
      main.replaceChildren(h("div", { class: "page" }, page));
      showIdentity();
      window.scrollTo(0, 0);
      focusPage();
    },
  };
}
