// Makes and updates elements. A string is always added as text, and never parsed as markup.

const SVG = "http://www.w3.org/2000/svg";
/** The handlers that `patch` carries over to an element that it keeps. */
const HANDLERS = ["onclick", "onchange", "oninput", "onsubmit"];

const isShown = (child) => child != null && child !== false && child !== "";

function toNodes(children) {
  const toNode = (child) => (child instanceof Node ? child : new Text(child));
  return children.flat(Infinity).filter(isShown).map(toNode);
}

function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value == null || value === false) continue;
    if (name.startsWith("on")) element[name] = value;
    else if (name === "style") Object.assign(element.style, value);
    else element.setAttribute(name, value === true ? "" : value);
  }
  // A form's field with the name `append` hides the method of that name.
  for (const node of toNodes(children)) element.appendChild(node);
  return element;
}

/** An HTML element. Children may be nested arrays; null, false and "" are left out. */
export function h(tag, attributes = {}, ...children) {
  return build(document.createElement(tag), attributes, children);
}

export function svg(tag, attributes = {}, ...children) {
  return build(document.createElementNS(SVG, tag), attributes, children);
}

const keyOf = (node) => node.dataset?.key;

/**
 * Gives `parent` these children, but keeps the elements that it has where they fit, so that focus and
 * selection survive. An element with `data-key` is only ever updated from one with the same key.
 */
export function patch(parent, ...children) {
  const wanted = toNodes(children);
  const keys = new Set(wanted.map(keyOf));
  const keyed = new Map();
  const unkeyed = [];
  for (const node of [...parent.childNodes]) {
    if (keyOf(node) === undefined) unkeyed.push(node);
    else if (keys.has(keyOf(node))) keyed.set(keyOf(node), node);
    else node.remove();
  }

  let position = parent.firstChild;
  for (const fresh of wanted) {
    const old = keyOf(fresh) === undefined ? unkeyed.shift() : keyed.get(keyOf(fresh));
    keyed.delete(keyOf(fresh));
    const node = old?.nodeName === fresh.nodeName ? update(old, fresh) : fresh;
    if (old && old !== node) {
      if (old === position) position = old.nextSibling;
      old.remove();
    }
    if (node === position) position = node.nextSibling;
    else parent.insertBefore(node, position);
  }
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

function update(old, fresh) {
  if (old === fresh) return old;
  if (old instanceof Text) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return old;
  }
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) === value) continue;
    // The content security policy forbids the attribute `style`, but not the property.
    if (name === "style") old.style.cssText = value;
    else old.setAttribute(name, value);
  }
  for (const name of HANDLERS) old[name] = fresh[name];
  patch(old, [...fresh.childNodes]);
  return old;
}
