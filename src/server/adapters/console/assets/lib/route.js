// Addresses of pages, such as `#/channels/orders/events?seq=17`.

import { queryString } from "./api.js";

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export function currentRoute() {
  const [, path, search] = location.hash.match(/^#?([^?]*)(.*)$/s);
  return {
    parts: path.split("/").filter(Boolean).map(decode),
    query: Object.fromEntries(new URLSearchParams(search)),
  };
}

export function href(parts, query) {
  const encode = (part) => encodeURIComponent(part).replace("%40", "@");
  return `#/${parts.map(encode).join("/")}${queryString(query)}`;
}

export function go(parts, query) {
  location.hash = href(parts, query);
}

/** The address of this page with some values of its query changed. */
export function hrefWith(changes) {
  const { parts, query } = currentRoute();
  return href(parts, { ...query, ...changes });
}

/** Records a choice in the address, so that it can be shared. The page is not drawn again. */
export function remember(changes) {
  history.replaceState(null, "", hrefWith(changes));
}
