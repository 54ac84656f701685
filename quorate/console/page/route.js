// The address holds all that the page shows, so links, bookmarks and the back button work.

import { el } from "./base.js";

export function route() {
  return { view: "overview", ...Object.fromEntries(new URLSearchParams(location.hash.slice(1))) };
}

/** The current address with other values. A new view keeps only the source and the moment. */
export function address(values) {
  const { source, at } = route();
  const all = { ...(values.view ? { source, at } : route()), ...values };
  return `#${new URLSearchParams(Object.entries(all).filter(([, value]) => (value ?? "") !== ""))}`;
}

export function link(values, ...children) {
  return el("a", { href: address(values) }, children);
}

export function go(values) {
  location.hash = address(values);
}
