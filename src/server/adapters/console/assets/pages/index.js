// The sections of the navigation, and the page for each address.

import { isMonitor, mayAnywhere } from "../lib/rights.js";
import { card, empty, link, pageHead } from "../ui/parts.js";
import { channelPage } from "./channel.js";
import { channelsPage, deadLetterChannelsPage } from "./channels.js";
import { clustersPage } from "./clusters.js";
import { connectionsPage } from "./connections.js";
import { hostsPage } from "./hosts.js";
import { nodesPage } from "./nodes.js";
import { overviewPage } from "./overview.js";
import { proxyPage } from "./proxy.js";
import { usersPage } from "./users.js";

const anybody = () => true;
const seesLetters = () => isMonitor() || mayAnywhere("consume") || mayAnywhere("manage");

/** `key` follows `g` in the section's shortcut. */
export const sections = [
  [undefined, "Overview", "", "o", "overview", overviewPage, anybody],
  [undefined, "Channels", "channels", "c", "channels", channelsPage, anybody],
  [undefined, "Dead letters", "dead-letters", "d", "letters", deadLetterChannelsPage, seesLetters],
  [undefined, "Clusters", "clusters", "l", "clusters", clustersPage, isMonitor],
  ["Manage", "Nodes", "nodes", "n", "nodes", nodesPage, isMonitor],
  ["Manage", "Hosts", "hosts", "h", "hosts", hostsPage, isMonitor],
  ["Manage", "Users", "users", "u", "users", usersPage, isMonitor],
  ["Manage", "Connections", "connections", "x", "connections", connectionsPage, isMonitor],
].map(([group, title, path, key, symbol, page, allowed]) => ({
  group,
  title,
  path,
  key,
  symbol,
  page,
  allowed,
}));

function deadEnd(title, reason) {
  return () => [pageHead({ title }), card({}, empty(reason, link("Go to the overview", [])))];
}

/** A page is a function of `{query, signal}` that returns its elements. */
export function findPage([first = "", channel, tab, proxy]) {
  if (first === "channels" && tab === "proxies" && proxy)
    return (visit) => proxyPage(channel, proxy, visit);
  if (first === "channels" && channel) return (visit) => channelPage(channel, tab, visit);

  const section = sections.find(({ path }) => path === first);
  if (!section) return deadEnd("Not found", "The console has no page at this address");
  if (!section.allowed()) return deadEnd(section.title, "This page needs the monitor role");
  return section.page;
}
