// Cards, tables and labels that several views use.

import { el } from "./base.js";
import { link } from "./route.js";

/** In the order of the numbers of a health. */
export const CONDITIONS = [
  ["leaderless", "bad"], ["below min ISR", "bad"], ["under-replicated", "warn"], ["reassigning", ""],
];

export const number = (value) => value?.toLocaleString("en-US");
export const plural = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;
export const pill = (text, tone = "") => el("span", { class: `pill ${tone}` }, text);
export const hint = (...children) => el("p", { class: "hint" }, children);
export const empty = (...children) => el("p", { class: "empty" }, children);
export const code = (text) => el("code", {}, text);
export const topicLink = (topic, text = topic) => link({ view: "topic", topic }, text);

export function card(title, extras, ...children) {
  return el("section", { class: "card" },
    el("div", { class: "head" }, el("h2", { class: "spread" }, title), extras), children);
}

export function healthPills(health, counted = true) {
  const pills = CONDITIONS.flatMap(([name, tone], index) =>
    health[index] ? pill(counted ? `${number(health[index])} ${name}` : name, tone) : []);
  return el("span", { class: "pills" }, pills.length ? pills : pill("healthy", "good"));
}

/** Each row maps column titles to cells. A column without any content is left out. */
export function table(rows) {
  const isShown = (title) => rows.some((row) => row[title] || row[title] === 0);
  const titles = [...new Set(rows.flatMap(Object.keys))].filter(isShown);
  return el("div", { class: "scroll" }, el("table", {},
    el("thead", {}, el("tr", {}, titles.map((title) => el("th", { scope: "col" }, title)))),
    el("tbody", {}, rows.map((row) => el("tr", {}, titles.map((title) => el("td", {}, row[title])))))));
}

export function pager({ start, size, total }) {
  return total > size && el("div", { class: "row pager" },
    el("span", { class: "hint spread" },
      `${number(start + 1)} to ${number(Math.min(total, start + size))} of ${number(total)}`),
    start > 0 && link({ start: Math.max(0, start - size) }, "Previous"),
    start + size < total && link({ start: start + size }, "Next"));
}
