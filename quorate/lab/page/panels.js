// Logs, tables and the narration, as elements.

import { el } from "./base.js";
import { seconds } from "./recording.js";
import { update, updateList } from "./regions.js";

const MOST_ENTRIES = 12;
const EPOCH_COLOURS = 5;
const LONG_WORD = /\S{14}/;
const SIGNS = { good: "✓", bad: "✗" };

function cell({ text, epoch, state, mark }, names) {
  const title = [text, epoch && `${names.epoch} ${mark || epoch}`, stateName(state, names)].filter(Boolean).join(", ");
  const style = { "--tone": `var(--epoch-${Math.max(epoch - 1, 0) % EPOCH_COLOURS})` };
  return el("span", { class: `cell ${state}`, style, title, role: "img", "aria-label": title },
    el("span", {}, text), epoch !== 0 && el("small", {}, mark || epoch));
}

function stateName(state, names) {
  return { memory: "in memory", disk: "on disk", committed: names.committed }[state];
}

export function logRow(name) {
  return el("div", {}, el("b", {}, name), el("div", {}, el("div", { class: "cells" }), el("div", { class: "hint" })));
}

export function showLog(row, node, names, selected) {
  const [cells, note] = row.lastChild.children;
  const log = node.log ?? [];
  const hidden = Math.max(log.length - MOST_ENTRIES, 0);
  const items = [hidden > 0 && `${hidden} more`, log.length === 0 && "empty", ...log.slice(hidden)].filter(Boolean);
  row.className = `log ${node.status} ${node.look}${selected ? " selected" : ""}`;
  cells.hidden = !node.log;
  updateList(cells, items, (item) => typeof item === "string" ? el("span", { class: "hint" }, item) : cell(item, names));
  update(note, [node.note], () => node.note);
}

/** Explains the kinds of entries that occur in a run. */
export function legend({ entries, names }) {
  const states = ["memory", "disk", "committed"].filter((state) => entries.some((one) => one.state === state));
  return [
    states.map((state) => el("span", {}, el("i", { class: `cell ${state}` }), stateName(state, names))),
    entries.some((one) => one.epoch) && el("span", {}, `small number: ${names.epoch}`),
    entries.some((one) => one.text === "★") && el("span", {}, "★ a leader's first entry"),
  ];
}

export function table({ title, columns, rows, note, tones }) {
  return el("div", { class: "table" },
    el("table", {},
      el("caption", {}, title),
      el("tr", {}, columns.map((name) => el("th", { scope: "col" }, name))),
      rows.map((row, index) => el("tr", { class: tones[index] },
        row.map((text, column) => el("td",
          { "data-sign": column === 0 && SIGNS[tones[index]], class: LONG_WORD.test(text) && "long" }, text))))),
    note && el("p", { class: "hint" }, note));
}

export function line({ at_ms, node, text, tone }) {
  return el("p", { class: tone }, el("time", {}, seconds(at_ms)), el("span", {}, el("b", {}, node), ` ${text}`));
}
