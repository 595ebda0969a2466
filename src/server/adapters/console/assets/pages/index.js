// The sections of the navigation, and the page for each address.

import { poll } from "../lib/poll.js";
import { isMonitor, knowsRights, learnRights, mayAnywhere, originOf } from "../lib/rights.js";
import { h, patch } from "../ui/dom.js";
import { loading } from "../ui/live.js";
import { card, empty, errorNote, link, pageHead } from "../ui/parts.js";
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

/** `page`, once the node has said what the user may do with its channel and its proxy. */
function afterRights(channel, proxy, page) {
  if (knowsRights(channel) && knowsRights(originOf(channel)) && knowsRights(channel, proxy)) return page;
  const channels = [...new Set([channel, originOf(channel)])];
  return (visit) => {
    const state = h("div", {}, loading());
    const learned = new AbortController();
    async function learn() {
      try {
        await Promise.all([learnRights(channels), proxy && learnRights(channels, proxy)]);
      } catch (error) {
        return patch(state, errorNote(error));
      }
      learned.abort();
      if (!visit.signal.aborted) visit.show(page(visit));
    }
    poll(learn, { everyMs: 2000, signal: AbortSignal.any([visit.signal, learned.signal]) });
    return [pageHead({ title: proxy ?? channel }), state];
  };
}

/** A page is a function of `{query, signal, show}` that returns its elements. `show` replaces them. */
export function findPage([first = "", channel, tab, proxy]) {
  if (first === "channels" && tab === "proxies" && proxy)
    return afterRights(channel, proxy, (visit) => proxyPage(channel, proxy, visit));
  if (first === "channels" && channel)
    return afterRights(channel, undefined, (visit) => channelPage(channel, tab, visit));

  const section = sections.find(({ path }) => path === first);
  if (!section) return deadEnd("Not found", "The console has no page at this address");
  const others = section.allowed === seesLetters ? ", or the right consume or manage" : "";
  if (!section.allowed()) return deadEnd(section.title, `This page needs the monitor role${others}`);
  return section.page;
}
