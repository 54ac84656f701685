// The frame of the console: it follows the server's status and draws the view that the address names.

import { el, errorBox, fill, get, themeButton } from "./base.js";
import {
  brokerView, guardrailsView, overviewView, partitionsView, tableView, topicView, topicsView,
} from "./cluster.js";
import { compareView, historyView, timeline } from "./history.js";
import { card, code, empty, hint, pill } from "./parts.js";
import { quorumView } from "./quorum.js";
import { address, go, link, route } from "./route.js";
import { ZONE, dateTime, momentText, parseMoment } from "./time.js";

const VIEWS = new Map(Object.entries({
  overview: { title: "Overview", draw: overviewView, showsQuorum: true },
  history: { title: "History", draw: historyView, filters: true },
  compare: { title: "Compare", draw: compareView, filters: true },
  quorum: { title: "Quorum", draw: quorumView, showsQuorum: true },
  topics: { title: "Topics", draw: topicsView, search: true },
  topic: { under: "Topics", heading: ({ topic }) => topic, draw: topicView },
  partitions: { title: "Partitions", draw: partitionsView, search: true },
  brokers: { title: "Brokers", draw: tableView, search: true },
  broker: { under: "Brokers", heading: ({ broker = "" }) => `Broker ${broker}`, draw: brokerView, search: true },
  configs: { title: "Configs", draw: tableView, search: true },
  guardrails: { title: "Guardrails", draw: guardrailsView, search: true, showsQuorum: true },
  acls: { title: "ACLs", draw: tableView, search: true },
  users: { title: "Users", draw: tableView, search: true },
  quotas: { title: "Quotas", draw: tableView, search: true },
  features: { title: "Features", draw: tableView, search: true },
}));

const byId = (id) => document.getElementById(id);
const currentView = () => VIEWS.get(route().view) ?? VIEWS.get("overview");
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

let status = null;
let shown = route();
let polling = new AbortController();
let pointerIsDown = false;
const postponed = new Map();

/** Replaces a part of the page if it differs. A click, the keyboard's focus and scrolled tables survive it. */
function update(id, ...children) {
  if (pointerIsDown) {
    postponed.set(id, children);
    return;
  }
  const [node, next] = [byId(id), fill(el("div"), children)];
  if (node.innerHTML === next.innerHTML) return;
  const all = (selector) => [...node.querySelectorAll(selector)];
  const focus = all("a, button").indexOf(document.activeElement);
  const scrolled = all(".scroll").map((table) => table.scrollLeft);
  fill(node, [...next.childNodes]);
  all("a, button")[focus]?.focus({ preventScroll: true });
  all(".scroll").forEach((table, index) => scrolled[index] && table.scrollTo(scrolled[index], 0));
}

function releasePointer() {
  pointerIsDown = false;
  for (const [id, children] of postponed) update(id, children);
  postponed.clear();
}

/** A function that draws one part. It drops a response that a later request has overtaken. */
function painter(id, draw) {
  let newest = 0;
  return async () => {
    const request = ++newest;
    const children = await draw(route()).catch(errorBox);
    if (request === newest) update(id, children);
  };
}

const drawContent = painter("content", async (query) => {
  if (status.loading && query.view !== "quorum") return status.error ? null : progressCard();
  if (status.end.offset < 0 && query.view !== "quorum") return empty("No record was read from this log.");
  byId("content").dataset.clusterOptions = status.cluster_options;
  const probed = query.at ? null : status.probed;
  return currentView().draw(query, { ...status, probed, canChange: status.allow_changes && !query.at });
});

const drawTimeline = painter("timeline", async ({ source, at, topic }) => {
  byId("time").hidden = status.loading || status.end.offset < 0;
  if (byId("time").hidden) return null;
  // The content explains a moment that does not exist.
  const data = await get("timeline", { source, at, topic }).catch(() => null);
  if (at !== route().at) return null;
  const time = at?.startsWith("t") ? Number(at.slice(1)) : data?.time;
  update("moment", at
    ? [data && el("b", {}, momentLabel(at, time, data.offset)),
      link({ at: null }, status.live ? "Back to now" : "Back to the end")]
    : [el("b", {}, endLabel(status)),
      el("span", { class: "hint" }, `offset ${status.end.offset} · click the timeline to go back`)]);
  return data && timeline(data, at ? time : null);
});

function endLabel({ live, error }) {
  if (error) return live ? "Last record received" : "Last readable record";
  return live ? "Now" : "End of the log";
}

function momentLabel(moment, time, offset) {
  if (offset < 0) return "Before the first record";
  return `${moment.startsWith("b") ? "Just before the change of " : ""}${dateTime(time)}, offset ${offset}`;
}

/** The partitions of a snapshot are counted after its last byte, and a full bar would look stuck. */
function progressCard() {
  const isRead = status.progress >= 1;
  return card(isRead ? "Checking the partitions" : "Reading the metadata log", null,
    el("progress", { value: isRead ? null : status.progress || null, "aria-label": "Progress" }),
    hint(`${(status.bytes_read / 2 ** 20).toFixed(1)} MB read`,
      status.end.time > 0 && `, up to ${dateTime(status.end.time)}`));
}

function drawStatus() {
  const { live, error, quorum, sources } = status;
  const { at, source = "0" } = route();
  const isStale = Boolean(error) || quorum?.leader_id === null;
  update("mode",
    at ? pill("in the past", "warn") : live && (isStale ? pill("not up to date", "bad") : pill("● live", "good")),
    !live && pill("from disk"),
    status.allow_changes ? pill("changes allowed", "warn") : pill("read only"));
  update("source",
    sources.map((name, index) => el("a", {
      class: "mono", href: address({ source: index || null }), "aria-current": String(index === Number(source)),
    }, name.replaceAll(",", ", "))),
    status.cluster_id && hint(status.kafka ? "Kafka cluster " : "Cluster ", status.cluster_id));
  const problems = quorum?.problems ?? [];
  const isExplained = error?.kind === "no-answer" && quorum?.leader_id === null && problems.length > 0;
  update("alerts",
    error && !isExplained && errorBox(error),
    status.snapshot_error && errorBox(status.snapshot_error),
    status.history_error ? errorBox(status.history_error) : status.loading_history && !status.loading && historyNotice(status),
    problems.length > 0 && el("div", { class: `card notice ${isStale ? "bad" : "warn"}` },
      link({ view: "quorum", at: null }, el("b", {}, "The quorum needs attention")),
      [...problems, quorum.remedy].map((text) => el("div", {}, text)),
      isStale && hint("The page shows what it has read so far. A controller's files can be read without a leader: ",
        code("quorate console -d DIRECTORY"))));
  const hasHistory = !status.loading && !status.loading_history && status.end.offset >= 0;
  update("reach", hasHistory && !status.history_error && reach(status));
}

function historyNotice({ start, progress }) {
  return el("div", { class: "card notice warn", id: "loading-history" },
    el("b", {}, "The history is still loading. "),
    `The current state is complete, but changes and elections before ${dateTime(start.time)} are not shown yet.`,
    el("progress", { value: Math.min(1, progress) || null, "aria-label": "Progress of the history" }));
}

function reach({ start, trimmed, live, history_mb, may_have_uncommitted }) {
  const since = start.time > 0 ? `, ${dateTime(start.time)}` : "";
  const begins = `The history begins at offset ${Math.max(0, start.offset)}${since}`;
  let further = ", with the first record of the cluster. ";
  if (trimmed) {
    further = [". Older changes were dropped; to see them, raise ", code("--history-mb"), ". "];
  } else if (start.offset >= 0) {
    further = [`, the oldest state that ${live ? "the controllers serve" : "these files have"}. `,
      "To see further back, open an older directory or a backup with ", code("quorate console -d"), ". "];
  }
  return [begins, further, `It is limited to about ${history_mb} MB. Times are in ${ZONE}. `,
    may_have_uncommitted && "The last records of a node's log may never have been committed."];
}

function drawFrame(typedInto) {
  const [query, view] = [route(), currentView()];
  const title = view.title ?? view.heading(query);
  document.title = `${title} · Quorate console`;
  update("title", title);
  update("menu", [...VIEWS].map(([name, entry]) => entry.title && el("a", {
    href: address({ view: name }), "aria-current": entry.title === (view.title ?? view.under) && "page",
  }, entry.title)));
  byId("filters").hidden = !view.filters;
  byId("from").hidden = query.view !== "compare";
  byId("time").classList.toggle("past", Boolean(query.at));
  byId("search").placeholder = `Search ${view.search ? view.title ?? "this broker's topics" : "Topics"}  ( / )`;
  for (const input of document.querySelectorAll("main [name]")) {
    const value = query[input.name] ?? "";
    if (input.type === "checkbox") input.checked = Boolean(value);
    else if (input !== typedInto) input.value = input.matches(".moment") ? momentText(value) : value;
  }
}

function navigate(typedInto) {
  const before = shown;
  shown = route();
  const differs = (...keys) => keys.some((key) => before[key] !== shown[key]);
  drawFrame(typedInto);
  if (differs("view", "topic", "broker", "at", "until", "start")) scrollTo(0, 0);
  if (differs("source")) {
    status = null;
    polling.abort();
  }
  if (!status) return;
  drawStatus();
  drawContent();
  if (differs("at", "topic") || shown.at) drawTimeline();
}

function onFilter({ target }) {
  const value = target.type === "checkbox" ? (target.checked ? 1 : null) : target.value;
  if (target.name === "q" && !currentView().search) {
    history.pushState(null, "", address({ view: "topics", q: value }));
  } else {
    history.replaceState(null, "", address({ [target.name]: value, start: null, until: null }));
  }
  navigate(target);
}

/**
 * Opens the topic with that name, even a deleted one, or else the only result, or else searches the history.
 * The page may still show earlier results.
 */
async function onSearchKey({ key, isComposing }) {
  const [query, searched] = [route(), location.hash];
  if (key !== "Enter" || isComposing || !query.q || !status) return;
  const results = el("div", {}, await currentView().draw(query, status).catch(() => null));
  const links = [...results.querySelectorAll("[data-table=main] td:first-child")].map((cell) => cell.querySelector("a"));
  const isSingle = new Set(links.map((result) => result?.hash)).size === 1 && !results.querySelector(".pager");
  let chosen = (isSingle ? links[0] : links.find((result) => result?.textContent === query.q.trim()))?.hash;
  if (query.view === "topics") {
    const { topic } = await get("find", { source: query.source, topic: query.q }).catch(() => ({}));
    const name = topic ?? (isSingle ? links[0].textContent : null);
    if (name) chosen = address({ view: "topic", topic: name, searched: name === query.q.trim() ? null : query.q });
    else if (links.length === 0) chosen = address({ view: "history", topic: query.q });
  }
  if (chosen && location.hash === searched) location.hash = chosen;
}

function onMoment({ target }) {
  const logEndMs = status?.end.time ?? Date.now();
  const moment = parseMoment(target.value, logEndMs);
  const isFuture = moment?.startsWith("t") && Number(moment.slice(1)) > Math.max(Date.now(), logEndMs) + 1000;
  const invalid = "This is not an offset or a valid time. Enter 9:00, yesterday 9:00 or 2026-03-01 09:00. " +
    "A time at which the clocks changed needs a zone, as in 2026-10-25 02:30+02:00.";
  target.setCustomValidity(moment === null ? invalid : isFuture ? "This time is in the future." : "");
  if (target.reportValidity()) go({ [target.name]: moment, until: null });
}

/** Waits for a change and draws it. A hidden tab does not poll, since a browser has only six connections to one server. */
async function follow() {
  let drawn = null;
  for (;;) {
    await pause(status ? 100 : 0);
    if (status && document.hidden) continue;
    polling = new AbortController();
    try {
      if (!status) drawn = null;
      status = await get("status", { source: route().source, seen: status?.version }, polling.signal);
    } catch (error) {
      status = null;
      if (error.name === "AbortError") continue;
      update("mode", pill("disconnected", "bad"));
      update("alerts", errorBox(error));
      await pause(1000);
      continue;
    }
    drawStatus();
    const differs = (...keys) => keys.some((key) => JSON.stringify(drawn?.[key]) !== JSON.stringify(status[key]));
    const hasNews = differs("cluster_options", "settings_version") ||
      (!route().at && (differs("last_change", "probed") || currentView().showsQuorum));
    const isCopying = !getSelection().isCollapsed && byId("content").contains(getSelection().anchorNode);
    if (isCopying) update("mode", pill("paused while text is selected", "warn"));
    const hasNewHistory = drawn?.loading_history !== status.loading_history;
    if (!drawn || drawn.loading || ((hasNews || hasNewHistory) && !isCopying)) {
      drawn = status;
      await drawContent();
    }
    await drawTimeline();
  }
}

byId("theme").append(themeButton());
byId("search").addEventListener("input", onFilter);
byId("search").addEventListener("keydown", onSearchKey);
byId("filters").addEventListener("input", onFilter);
byId("time").addEventListener("change", onMoment);
addEventListener("hashchange", () => navigate());
addEventListener("pointerdown", ({ button, target }) => {
  pointerIsDown = button === 0 && Boolean(target.closest("a, button, .bucket"));
});
for (const name of ["pointerup", "pointercancel", "blur"]) addEventListener(name, () => setTimeout(releasePointer));
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("input")) return;
  event.preventDefault();
  byId("search").focus();
});
drawFrame();
follow();
