// Cards, tables and labels that several views use.

import { el } from "./base.js";
import { address, go, link, route } from "./route.js";

/** The label, the tone and the filter of each number of a health. */
export const CONDITIONS = [
  ["leaderless", "bad", "leaderless"],
  ["below min ISR", "bad", "below_min_isr"],
  ["under-replicated", "warn", "under_replicated"],
  ["reassigning", "", "reassigning"],
];
const COLLATOR = new Intl.Collator("en", { numeric: true });

export const number = (value) => value?.toLocaleString("en-US");
export const plural = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;
export const pill = (text, tone = "") => el("span", { class: `pill ${tone}` }, text);
export const hint = (...children) => el("p", { class: "hint" }, children);
export const empty = (...children) => el("p", { class: "empty" }, children);
export const code = (text) => el("code", {}, text);
export const topicLink = (topic, text = topic) => link({ view: "topic", topic }, text);
export const brokerLink = (broker, text = broker) => link({ view: "broker", broker }, text);
/** A cell that sorts by `value` instead of its text. */
export const sortedAs = (value, ...children) => el("span", { "data-sort": value }, children);

export function card(title, extras, ...children) {
  return el("section", { class: "card" },
    el("div", { class: "head" }, el("h2", { class: "spread" }, title), extras), children);
}

export function healthPills(health, counted = true) {
  const pills = CONDITIONS.flatMap(([name, tone], index) => {
    if (health[index] === null) return pill(`may be ${name}`, "warn");
    return health[index] ? pill(counted ? `${number(health[index])} ${name}` : name, tone) : [];
  });
  return el("span", { class: "pills" }, pills.length ? pills : pill("healthy", "good"));
}

/** Links that set one parameter of the address. Each choice is a value with its label. */
export function chips(name, choices) {
  return el("nav", { class: "chips", "aria-label": `Filter by ${name}` }, choices.map(([value, label]) => el("a", {
    href: address({ [name]: value, start: null }), "aria-current": (route()[name] ?? "") === value && "true",
  }, label)));
}

/**
 * Each row maps column titles to cells. A column without any content is left out.
 *
 * The address has the order in `sort`, or in `sort.NAME` for a page's further tables. The server sorts a list of which
 * it sends only a part. A list that is `whole` is sorted here, before it is cut to its `limit`.
 */
export function table(rows, { name, whole, limit, initial = "" } = {}) {
  const parameter = name ? `sort.${name}` : "sort";
  const order = route()[parameter] ?? initial;
  const [column, sign] = order.startsWith("-") ? [order.slice(1), -1] : [order, 1];
  const isShown = (title) => title === column || rows.some((row) => row[title] || row[title] === 0);
  const titles = [...new Set(rows.flatMap(Object.keys))].filter(isShown);
  const sorted = whole ? rows.toSorted((a, b) => sign * compareCells(a[column], b[column])) : rows;
  const sortBy = (title) => {
    const descends = title === column ? sign > 0 : title === "health";
    go({ [parameter]: descends ? `-${title}` : title, ...(name ? {} : { start: null }) });
  };
  const heading = (title) => el("th",
    { scope: "col", "aria-sort": title === column && (sign > 0 ? "ascending" : "descending") },
    title === "actions" ? title : el("button", { onclick: () => sortBy(title) }, title));
  return el("div", { class: "scroll", "data-table": name ?? "main" }, el("table", {},
    el("thead", {}, el("tr", {}, titles.map(heading))),
    el("tbody", {}, sorted.slice(0, limit).map((row) =>
      el("tr", {}, titles.map((title) => el("td", { "data-title": title }, row[title])))))));
}

/** Empty cells come first, then numbers, then texts. */
function compareCells(...cells) {
  const texts = cells.map((cell) => cell?.dataset?.sort ?? cell?.textContent ?? String(cell === 0 ? 0 : cell || ""));
  const [a, b] = texts.map((text) => text ? Number(text.replaceAll(",", "")) : -Infinity);
  return Number.isNaN(a) - Number.isNaN(b) || a - b || COLLATOR.compare(...texts);
}

export function pager({ start, size, total }) {
  return total > size && el("div", { class: "row pager" },
    el("span", { class: "hint spread" },
      `${number(start + 1)} to ${number(Math.min(total, start + size))} of ${number(total)}`),
    start > 0 && link({ start: Math.max(0, start - size) }, "Previous"),
    start + size < total && link({ start: start + size }, "Next"));
}
