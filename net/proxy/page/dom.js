// Makes elements, and brings the page up to date. What comes from the cluster only ever becomes a text or an attribute.

/** @typedef {Node | string | number | boolean | undefined} Child */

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
    if (typeof child !== "boolean" && child !== undefined) made.append(typeof child === "number" ? String(child) : child);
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

/** @param {Node | null} node What a link leads to, or the text of a command. */
function targetOf(node) {
  return node instanceof Element ? (node.getAttribute("href") ?? node.getAttribute("data-copy")) : null;
}

/**
 * Gives an element these children. The focus stays with its link or command, even if that has moved.
 * @param {Element} parent
 * @param {Child[]} children One that is absent keeps its position, so that the others keep their selection when it appears.
 */
export function show(parent, children) {
  const focused = document.activeElement;
  patch(parent, children.map((child) => (child instanceof Node ? child : new Text())));
  if (focused?.isConnected || !targetOf(focused)) return;
  const moved = [...parent.querySelectorAll("a"), ...parent.querySelectorAll("button")].find((it) => targetOf(it) === targetOf(focused));
  moved?.focus({ preventScroll: true });
}

/**
 * Keeps the nodes that are there, so that a selection outlasts each refresh. A link or a command never turns into another.
 * @param {Node} parent
 * @param {Node[]} wanted
 */
function patch(parent, wanted) {
  const present = [...parent.childNodes];
  for (const [at, next] of wanted.entries()) {
    const old = present[at];
    if (!old) parent.appendChild(next);
    else if (old.nodeName !== next.nodeName || targetOf(old) !== targetOf(next)) old.replaceWith(next);
    else if (old instanceof Element && next instanceof Element) {
      for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
      for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      patch(old, [...next.childNodes]);
    } else if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
  }
  for (const old of present.slice(wanted.length)) old.remove();
}
