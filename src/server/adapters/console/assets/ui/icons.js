// Line icons on a grid of 20 by 20.

import { svg } from "./dom.js";

const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;

const PATHS = {
  overview: "M2.5 10.5h3l2.5-6 4 11 2.5-5h3",
  channels: "M3 5h14M3 10h14M3 15h14M14.5 3l2.5 2-2.5 2M14.5 13l2.5 2-2.5 2",
  letters: "M3 5h14v10H3zM3 6l7 5 7-5",
  clusters: `${circle(10, 4.5, 2)}${circle(4.5, 15, 2)}${circle(15.5, 15, 2)}M10 6.5v4l-4 3M10 10.5l4 3`,
  nodes: "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.1M6 14h.1",
  hosts: "M3 4h14v9.5H3zM7 17h6M10 13.5V17",
  users: `${circle(10, 6.5, 3)}M4 17c0-3 2.5-4.5 6-4.5s6 1.5 6 4.5`,
  connections: "M7 3v4M13 3v4M5 7h10v2.5a5 5 0 0 1-10 0zM10 14.5v3",
  plus: "M10 4.5v11M4.5 10h11",
  close: "M5.5 5.5l9 9M14.5 5.5l-9 9",
  check: `${circle(10, 10, 7.5)}M6.8 10.2l2.2 2.2 4.2-4.6`,
  warning: "M10 3l7.5 13.5h-15zM10 8.5v3.5M10 14.3v.1",
  search: `${circle(9, 9, 5.5)}M13 13l4 4`,
  send: "M17 3L3 8.5l6 2.5 2.5 6zM17 3l-8 8",
  theme: "M16.5 12A7 7 0 0 1 8 3.5a7 7 0 1 0 8.5 8.5z",
  keyboard: "M2.5 5h15v10h-15zM6 8.5h.1M10 8.5h.1M14 8.5h.1M7 12h6",
  leave: "M8 3.5H4v13h4M8.5 10H17M14 7l3 3-3 3",
};

export function icon(name) {
  const attributes = { class: "icon", viewBox: "0 0 20 20", "aria-hidden": "true" };
  return svg("svg", attributes, svg("path", { d: PATHS[name] }));
}
