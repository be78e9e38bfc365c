/** Building and changing the document. Text goes in as text only: names and messages are data. */

const SVG = "http://www.w3.org/2000/svg";

/** Make an element with attributes and children; children that are no nodes become text, null is left out. */
export function element(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

/** The same for SVG. */
export function svg(name, attributes = {}, ...children) {
  return fill(document.createElementNS(SVG, name), attributes, children);
}

function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) setAttribute(made, name, value);
  made.append(...children.filter((child) => child !== null));
  return made;
}

/** Set an attribute, or take it away with null. What is set already is left alone, so that nothing is redrawn. */
export function setAttribute(target, name, value) {
  if (value === null || value === false) target.removeAttribute(name);
  else if (target.getAttribute(name) !== String(value)) target.setAttribute(name, value);
}

/** Set a text. Only the part that differs is replaced, so that a selection in the rest survives. */
export function setText(target, text) {
  const [old, wanted] = [target.textContent, String(text)];
  if (old === wanted) return;
  if (target.childNodes.length !== 1 || !(target.firstChild instanceof Text) || wanted === "") {
    target.textContent = wanted;
    return;
  }
  const shorter = Math.min(old.length, wanted.length);
  let [start, end] = [0, 0];
  while (start < shorter && old[start] === wanted[start]) start += 1;
  while (start + end < shorter && old.at(-1 - end) === wanted.at(-1 - end)) end += 1;
  target.firstChild.replaceData(start, old.length - start - end, wanted.slice(start, wanted.length - end));
}

/**
 * Make a container's children those of a list, keeping the elements of items that are there already.
 *
 * An element that is moved loses its focus, its selection and a click that has begun. So one that is in use stays
 * where it is, and the others move around it.
 *
 * @param container whose children are all made here.
 * @param items what shall be shown, in order.
 * @param keyOf says which item an element belongs to; items with the same key are told apart by their order.
 * @param make builds the element of a new item.
 * @param update brings an element up to date with its item.
 */
export function showList(container, items, keyOf, make, update) {
  const counts = new Map();
  const keys = items.map((item) => {
    const key = String(keyOf(item));
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return `${counts.get(key)} ${key}`;
  });
  const wanted = new Set(keys);
  for (const child of Array.from(container.children)) if (!wanted.has(child.dataset.key)) child.remove();
  const old = new Map(Array.from(container.children, (child) => [child.dataset.key, child]));
  let next = container.firstElementChild;
  items.forEach((item, index) => {
    const child = old.get(keys[index]) ?? make(item);
    setAttribute(child, "data-key", keys[index]);
    update(child, item);
    while (child !== next && isInUse(child)) {
      const passed = next;
      next = next.nextElementSibling;
      container.append(passed);
    }
    if (child === next) next = next.nextElementSibling;
    else container.insertBefore(child, next);
  });
}

function isInUse(child) {
  const selection = getSelection();
  const isSelected = !selection.isCollapsed && selection.containsNode(child, true);
  return child.isConnected && (isSelected || child.matches(":active, :focus-within"));
}

/** Show pairs of term and value in a `dl`; a pair whose value is null is left out. */
export function showPairs(list, pairs) {
  showList(
    list,
    pairs.filter(([, value]) => value !== null),
    ([term]) => term,
    ([term]) => element("div", {}, element("dt", {}, term), element("dd")),
    (pair, [, value]) => setText(pair.lastElementChild, value),
  );
}

/** A shape of index.html: good, warning, error, info. */
export function shape(name) {
  return svg("svg", { class: "shape", "aria-hidden": "true" }, svg("use", { href: `#shape-${name}` }));
}
