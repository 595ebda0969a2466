// The clusters that exchange events with this one: a picture, its members and its bridges.

import { api } from "../lib/api.js";
import { isOperator } from "../lib/rights.js";
import { live } from "../ui/live.js";
import { button, pageHead } from "../ui/parts.js";
import { wholeNumber } from "../ui/table.js";
import { addBridge, bridgesCard } from "./bridges.js";
import { clusterMap } from "./cluster-map.js";
import { addMember, membersCard } from "./members.js";

export function clustersPage({ query, signal }) {
  const about =
    "Members connect to this cluster as their global cluster. Bridges connect it to other clusters.";
  return [
    pageHead(
      { title: "Clusters", about },
      isOperator() && button("Add bridge", addBridge),
      isOperator() && button("Add member", addMember, { kind: "primary", symbol: "plus" }),
    ),
    live({
      signal,
      load: () => Promise.all([api.get("clusters"), api.get("bridges")]),
      render: ([{ clusters }, { bridges }]) => [
        clusterMap(clusters, bridges),
        clusters.length > 0 && membersCard(clusters, wholeNumber(query.offset)),
        bridges.length > 0 && bridgesCard(bridges),
      ],
    }),
  ];
}
