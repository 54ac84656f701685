// Parts of the page that are built again only when their content changes.

import { fill } from "./base.js";

const shown = new WeakMap();

export function byId(id) {
  return document.getElementById(id);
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

export function setText(id, text) {
  update(byId(id), [text], () => text);
}
