// Changes with their values before and after: the history, two moments compared, and the timeline.

import { el, get } from "./base.js";
import { brokerLink, card, code, empty, healthPills, hint, pager, plural, topicLink } from "./parts.js";
import { go, link, route } from "./route.js";
import { dateTime } from "./time.js";
import { withUnit } from "./units.js";

const NOUNS = { acl: "ACL", config: "Config of", partition: "Partitions of", quota: "Quota of" };
const MARKS = { bad: "✕", warn: "!", good: "✓", "": "•" };
const TONES = { good: "healthy", warn: "under-replicated", bad: "leaderless or below min ISR" };

function field([name, before, after]) {
  return el("span", { class: "field" },
    el("span", { class: "name" }, name), " ",
    before && [el("del", {}, withUnit(name, before)), " "], "→ ",
    after ? el("ins", {}, withUnit(name, after)) : el("i", {}, "none"), " ");
}

/** `span` is the pair of moments between which the changes lie. Neighbours with the same command share it. */
function changeItems(changes, span) {
  return changes.map((change, index) => {
    const isShared = change.restore && change.restore === changes[index + 1]?.restore;
    return changeItem(isShared ? { ...change, restore: null, restore_notes: [] } : change, span);
  });
}

function changeItem({ kind, name, topic, verb, tone, health, lines, more, restore, restore_notes }, span) {
  const { clusterOptions } = document.getElementById("content").dataset;
  const showsAll = route().view === "compare" && route().topic === topic;
  const subject = topic ? topicLink(topic, name) : kind === "broker" ? brokerLink(name) : name;
  return el("div", { class: `change ${tone}` },
    el("span", { class: "mark" }, MARKS[tone]),
    el("div", {},
      el("div", { class: "summary" },
        NOUNS[kind] ?? kind, " ", el("b", {}, subject), ` ${verb} `,
        health && healthPills(health)),
      lines.map(({ label, fields, more_fields }) =>
        el("div", { class: "fields mono" }, label && el("span", {}, label, " "), fields.map(field),
          more_fields > 0 && el("i", {}, `and ${plural(more_fields, "more value")}`))),
      restore ? el("div", { class: "hint restore" }, "To undo: ", code(`${restore} ${clusterOptions}`)) : null,
      restore_notes.map((note) => el("div", { class: `hint restore-note ${restore ? "warn" : ""}` }, note)),
      more > 0 && hint(showsAll
        ? "More partitions changed. The topic's page lists them all."
        : link({ view: "compare", topic, ...span }, `${plural(more, "more partition")}…`))));
}

export function stepItem({ first, last, span, time, changes, more }) {
  const topics = [...new Set(changes.map((change) => change.topic).filter(Boolean))];
  const topic = route().view === "topic" ? route().topic : topics.length === 1 && topics[0];
  const { view, broker } = route();
  const place = view === "broker" ? { view, broker } : topic ? { view: "topic", topic } : { view: "overview" };
  return el("article", { class: "step" },
    el("div", { class: "when" },
      el("time", {}, dateTime(time)),
      el("span", { class: "hint" }, first === last ? `offset ${first}` : `offsets ${first}–${last}`)),
    el("div", {},
      changeItems(changes, span),
      more > 0 && hint(link({ view: "compare", ...span }, `${plural(more, "more change")} in this batch…`))),
    el("div", { class: "hint" },
      "State ", link({ ...place, at: `b${first}` }, "before"), " · ", link({ ...place, at: span.at }, "after")));
}

export function stepList(steps, { loading_history }) {
  if (steps.length) return steps.map(stepItem);
  return empty(loading_history ? "No such change has been loaded yet." : "The history has no such change.");
}

export async function historyView(query, status) {
  const { steps, older } = await get("history", query);
  return card("Changes, newest first", query.until && link({ until: null }, "Newest"),
    query.topic && hint("A topic's history includes the ACLs that cover it and the configs of all brokers."),
    stepList(steps, status),
    older !== null && el("div", { class: "pager" }, link({ until: older }, "Older changes")));
}

export async function compareView(query) {
  const { moments, changes, page } = await get("compare", query);
  const [from, to] = moments.map(({ offset, time }) =>
    offset < 0 ? "the empty log" : `offset ${offset} (${dateTime(time)})`);
  return card(`${plural(page.total, "difference")} from ${from} to ${to}`, null,
    changeItems(changes, { from: query.from }),
    !changes.length && empty("Choose two moments above, or change the filters."),
    pager(page));
}

/** Bars for the number of changes over a band for the health. A click goes to that time. */
export function timeline({ start, topic, buckets }, shownMs) {
  const most = Math.max(1, ...buckets.map((bucket) => bucket.batches));
  const chosen = shownMs !== null && buckets.find((bucket) => bucket.end >= shownMs);
  const bar = (bucket) => el("div", {
    class: `bucket ${bucket === chosen ? "chosen" : ""}`,
    title: `${dateTime(bucket.end)}: ${plural(bucket.batches, "batch", "batches")}, ${TONES[bucket.tone] ?? "absent"}`,
    style: { "--share": Math.sqrt(bucket.batches / most) },
    onclick: () => go({ at: bucket.moment, until: null }),
  }, el("i", { class: `band ${bucket.tone}` }));
  return [
    el("div", { class: "buckets", role: "img", "aria-label": "Changes and health over time" }, buckets.map(bar)),
    axis(start, buckets.at(-1).end, el("span", { class: "legend" }, `${topic || "Partitions"}:`,
      Object.entries(TONES).map(([tone, text]) => el("span", {}, el("i", { class: `band ${tone}` }), text)))),
  ];
}

export function axis(start, end, middle) {
  return el("div", { class: "axis hint" }, el("span", {}, dateTime(start)), middle, el("span", {}, dateTime(end)));
}
