// Makes elements, and brings the page up to date. What comes from the cluster only ever becomes a text or an attribute.

/** @typedef {Node | string | number | false | undefined} Child */

const SVG = new Set(["svg", "path", "rect"]);

/**
 * @param {string} name The tag, and classes behind dots.
 * @param {Record<string, string | number>} attributes
 * @param {(Child | Child[])[]} children
 * @returns {Element}
 */
export function element(name, attributes, ...children) {
  const [tag = "", ...classes] = name.split(".");
  const made = SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  if (classes.length > 0) made.setAttribute("class", classes.join(" "));
  for (const [attribute, value] of Object.entries(attributes)) made.setAttribute(attribute, String(value));
  for (const child of children.flat()) {
    if (child !== false && child !== undefined) made.append(typeof child === "number" ? String(child) : child);
  }
  return made;
}

/**
 * An element without attributes.
 * @param {string} name
 * @param {(Child | Child[])[]} children
 */
export function tag(name, ...children) {
  return element(name, {}, ...children);
}

/**
 * @param {string} classes With dots between them.
 * @param {Element} made
 */
export function withClass(classes, made) {
  made.classList.add(...classes.split("."));
  return made;
}

/**
 * Gives a node these children. It keeps the nodes that it has, so that focus and selection outlast each renewal.
 * @param {Node} parent
 * @param {Node[]} wanted
 */
export function patch(parent, wanted) {
  const present = [...parent.childNodes];
  for (const [at, next] of wanted.entries()) {
    const old = present[at];
    if (!old) parent.appendChild(next);
    else if (old.nodeName !== next.nodeName) old.replaceWith(next);
    else if (old instanceof Element && next instanceof Element) update(old, next);
    else if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
  }
  for (const old of present.slice(wanted.length)) old.remove();
}

/**
 * @param {Element} old
 * @param {Element} next
 */
function update(old, next) {
  for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  patch(old, [...next.childNodes]);
}
