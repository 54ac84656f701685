// Parts of the page that are built again only when their content changes.

import { fill } from "./base.js";

const shown = new WeakMap();
const itemOf = new WeakMap();

export function byId(id) {
  return document.getElementById(id);
}

/** Scrolls as little as it takes to show an element, or its top if it is higher than the window. */
export function reveal(id) {
  byId(id).scrollIntoView({ block: byId(id).offsetHeight > innerHeight ? "start" : "nearest" });
}

/** Fills an element with what `build` returns, unless the inputs are those of the last call. Keeps the focus. */
export function update(element, inputs, build) {
  const before = shown.get(element);
  if (before?.length === inputs.length && inputs.every((input, index) => input === before[index])) return;
  shown.set(element, inputs);
  const focused = element.contains(document.activeElement) && document.activeElement;
  fill(element, build());
  if (focused) (byId(focused.id) ?? element.querySelector("[aria-current], button"))?.focus({ preventScroll: true });
}

/** Gives a parent one child for each item. Items that stay keep their children, which saves most of a layout. */
export function updateList(parent, items, build) {
  const old = [...parent.children];
  const children = items.map((item) => {
    const index = old.findIndex((child) => itemOf.get(child) === item);
    const child = index < 0 ? build(item) : old.splice(index, 1)[0];
    itemOf.set(child, item);
    return child;
  });
  for (const child of old) child.remove();
  children.forEach((child, index) => {
    if (parent.children[index] !== child) parent.insertBefore(child, parent.children[index]);
  });
}

export function setText(id, text) {
  update(byId(id), [text], () => text);
}
