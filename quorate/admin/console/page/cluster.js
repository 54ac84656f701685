// The cluster at one moment: the overview, topics, and the tables.

import { actionButton } from "./actions.js";
import { el, get } from "./base.js";
import { stepItem, stepList } from "./history.js";
import {
  CONDITIONS, card, code, empty, healthPills, hint, number, pager, pill, plural, table, topicLink,
} from "./parts.js";
import { address, link } from "./route.js";
import { dateTime } from "./time.js";

const STATIC_CONFIGS = "A broker's own file is not in the metadata log; it can override Kafka's defaults.";
const ROW_NOUNS = {
  brokers: "broker", configs: "dynamic config", acls: "ACL", users: "credential", quotas: "quota", features: "feature",
  guardrails: "guardrail",
};
const CELLS = {
  broker: (broker) => link({ view: "history", broker }, broker),
  state: (state) => pill(state, { active: "good", "shutting down": "warn", unused: "warn" }[state] ?? "bad"),
  permission: (permission) => pill(permission, permission === "DENY" ? "bad" : "good"),
  "set on": (name) => name.startsWith("topic ") ? topicLink(name.slice("topic ".length), name) : name,
  key: code,
  guardrail: code,
  value: code,
  listeners: code,
  "online directories": code,
};

function textTable(rows) {
  const cell = ([title, text]) => [title, text && CELLS[title] ? CELLS[title](text) : text];
  return table(rows.map((row) => Object.fromEntries(Object.entries(row).map(cell))));
}

function tile(view, label, value, tone) {
  return el("a", { class: `card tile ${tone || ""}`, href: address({ view }) },
    el("b", {}, value), el("span", {}, label));
}

export async function overviewView(query, status) {
  const data = await get("overview", query);
  const active = data.brokers.filter((broker) => broker.state === "active").length;
  const live = !query.at && status.quorum;
  const leader = live ? live.leader_id : data.leader;
  return [
    el("div", { class: "tiles" },
      CONDITIONS.slice(0, 3).map(([name, tone], index) =>
        tile("topics", name, number(data.health[index]), data.health[index] && tone)),
      tile("topics", `partitions in ${plural(data.topic_count, "topic")}`, number(data.partition_count)),
      tile("brokers", "brokers active", `${active} of ${data.brokers.length}`, active < data.brokers.length && "warn"),
      tile("quorum", live ? "active controller" : "last active controller", Number.isInteger(leader) ? `id ${leader}` : "unknown",
        live && live.problems.length && "warn")),
    el("div", { class: "two" },
      card("Topics that need attention",
        link({ view: "topics" }, data.unhealthy_count > data.unhealthy.length
          ? `All ${number(data.unhealthy_count)}` : "All topics"),
        data.unhealthy.length
          ? table(data.unhealthy.map(({ name, health }) => ({ topic: topicLink(name), health: healthPills(health) })))
          : empty("Every partition has a leader and all its replicas in sync.")),
      card("Brokers", link({ view: "brokers" }, "All brokers"),
        textTable(data.brokers.slice(0, 8).map(({ broker, state, leaders, replicas, "out of sync": behind }) =>
          ({ broker, state, leaders, replicas, "out of sync": behind }))))),
    card("Latest changes", link({ view: "history" }, "Whole history"), stepList(data.steps)),
  ];
}

/** The partitions of a topic may differ in their number of replicas. */
function replicaCount({ fewest_replicas, replicas }) {
  return fewest_replicas === replicas ? `${replicas}` : `${fewest_replicas} to ${replicas}`;
}

export async function topicsView(query, status) {
  const { topics, page } = await get("topics", query);
  return card(plural(page.total, "topic"), status.canChange && actionButton("create"),
    table(topics.map(({ name, health, partitions, min_isr, ...counts }) => ({
      topic: topicLink(name), health: healthPills(health), partitions: number(partitions),
      replicas: replicaCount(counts), "min ISR": min_isr,
    }))),
    pager(page),
    query.q && hint("Is a topic missing? ", link({ view: "history", topic: query.q }, "Search the history"), "."));
}

export async function tableView(query, status) {
  const { rows, page } = await get("table", query);
  const isConfigs = query.view === "configs";
  return card(plural(page.total, ROW_NOUNS[query.view]), isConfigs && status.canChange && actionButton("brokerConfig"),
    rows.length ? textTable(rows) : empty(query.q ? "Nothing matches the search." : "There are none at this offset."),
    pager(page),
    isConfigs && hint("A topic's value overrides a broker's, which overrides that of all brokers. ", STATIC_CONFIGS));
}

export async function guardrailsView(query, status) {
  const live = !query.at && status.quorum?.guardrails;
  const refusalRow = ({ time_ms, operation, key, count }) => ({
    time: el("time", {}, dateTime(time_ms)), request: operation, guardrail: code(key), "refused items": number(count),
  });
  return [
    live && live.warnings.map((text) => el("div", { class: "card notice warn" }, `Warning: ${text}.`)),
    await tableView(query, status),
    live && card("Latest refusals", null,
      live.refusals.length ? table(live.refusals.map(refusalRow)) : empty("Nothing was refused."),
      hint("Each controller remembers its last 20 until it restarts. The audit log has all, with their principals.")),
  ];
}

export async function topicView(query, { canChange }) {
  const data = await get("topic", query);
  const topic = data.name;
  const changes = card("Latest changes",
    [link({ view: "compare", topic }, "Compare two moments"), link({ view: "history", topic }, "Whole history")],
    stepList(data.steps));
  if (!data.id) return [el("div", { class: "card notice warn" }, "This topic does not exist at this offset."), changes];
  const replicas = `${replicaCount(data)} ${data.replicas === 1 ? "replica" : "replicas"}`;
  const facts = [plural(data.partitions, "partition"), replicas, `min ISR ${data.min_isr}`];
  return [
    el("div", { class: "row", id: "facts" }, healthPills(data.health),
      data.protection && link({ view: "guardrails" }, pill("protected", "good")),
      el("span", { class: "hint spread" }, facts.join(" · "), " · id ", code(data.id)),
      canChange && ["alter", "config", "delete"].map((name) => actionButton(name, { topic }))),
    data.onsets.map(onsetCard),
    card("Partitions", null, table(data.rows.map((row) => partitionRow(topic, row, canChange))), pager(data.page)),
    configsCard(data.configs, query.defaults),
    data.acl_count > 0 && card(`${plural(data.acl_count, "ACL")} on this topic`,
      link({ view: "acls" }, "All ACLs"), textTable(data.acls)),
    changes,
  ];
}

function onsetCard({ tone, step }) {
  const condition = tone === "bad" ? "leaderless or below min ISR" : "under-replicated";
  return el("section", { class: `card onset ${tone}` },
    el("h2", {}, `Partitions have been ${condition} since ${step ? "this change" : "before the history begins"}`),
    tone === "bad" && hint("A leaderless partition serves no client. One below min ISR refuses writes with acks=all."),
    step && stepItem(step));
}

function partitionRow(topic, row, canChange) {
  const { partition, replicas } = row;
  const inSync = row.ISR.split(", ");
  const replica = (broker) => el("a", {
    class: `replica ${inSync.includes(broker) ? "" : "behind"}`,
    title: inSync.includes(broker) ? "in sync" : "out of sync",
    href: address({ view: "history", broker }),
  }, broker);
  const actions = ["elect", row.adding || row.removing ? "cancel" : "reassign"];
  return {
    ...row,
    health: healthPills(row.health, false),
    replicas: replicas.split(", ").map(replica),
    actions: canChange && actions.map((name) => actionButton(name, { topic, partition, replicas })),
  };
}

function configsCard(configs, withDefaults) {
  const shown = configs.filter((config) => withDefaults || !config.is_default);
  return card("Configs", link({ defaults: withDefaults ? null : 1 }, withDefaults ? "Hide defaults" : "Show defaults"),
    textTable(shown.map(({ key, value, source, overrides }) => ({ key, value, "comes from": source, overrides }))),
    hint(!shown.length && "No config is set. ",
      "A ", link({ view: "configs", q: "broker" }, "single broker"), " may have other defaults. ", STATIC_CONFIGS));
}
