// The cluster at one moment: the overview, topics, partitions, brokers, and the tables.

import { actionButton } from "./actions.js";
import { el, get } from "./base.js";
import { diskCards } from "./disks.js";
import { stepItem, stepList } from "./history.js";
import {
  CONDITIONS, brokerLink, card, chips, code, empty, healthPills, hint, number, pager, pill, plural, sortedAs, table,
  topicLink,
} from "./parts.js";
import { address, link } from "./route.js";
import { dateTime } from "./time.js";
import { readable } from "./units.js";

const STATIC_CONFIGS = "A broker's own file is not in the metadata log; it can override Kafka's defaults.";
const ROW_NOUNS = {
  brokers: "broker", configs: "dynamic config", acls: "ACL", users: "credential", quotas: "quota", features: "feature",
  guardrails: "guardrail",
};
const STATE_TONES = {
  unfenced: "good", active: "good", "shutting down": "warn", cordoned: "warn", unused: "warn",
  unchecked: "warn", "unreachable from this host": "warn",
};
const EFFECTS = {
  leaderless: "A leaderless partition serves no client.",
  "below min ISR": "A partition below min ISR refuses writes with acks=all.",
};
const WORST_FIRST = { initial: "-health" };
const CELLS = {
  broker: (broker) => brokerLink(broker),
  state: (state, { probe }) => {
    const logged = pill(state, STATE_TONES[state] ?? "bad");
    if (!probe) return logged;
    return el("span", { class: "pills", title: probe.why }, logged, pill(probe.state, STATE_TONES[probe.state] ?? "bad"));
  },
  probe: () => null,
  marks: (marks) => el("span", { class: "pills" }, marks.split(", ").map((mark) => pill(mark, "warn"))),
  permission: (permission) => pill(permission, permission === "DENY" ? "bad" : "good"),
  "set on": (name) => {
    const [, kind, subject] = name.match(/^(topic|broker) (.+)$/s) ?? [];
    return kind ? link({ view: kind, [kind]: subject }, name) : name;
  },
  key: (key, { description }) => sortedAs(key, code(key), description && el("div", { class: "hint about" }, description)),
  guardrail: code,
  value: (value, { key, guardrail }) =>
    sortedAs(value, code(value), " ", el("span", { class: "unit" }, readable(key ?? guardrail, value))),
  overrides: (text, { key }) => {
    const [, name, value, source] = text.match(/^([^=]*)=(.*) \((.*)\)$/s);
    return sortedAs(value, readable(name, value) || value || "empty", " ",
      el("span", { class: "hint" }, name === key ? `(${source})` : `(${name}, ${source})`));
  },
  listeners: code,
  "online directories": code,
  "cordoned directories": code,
  description: () => null,
};

const cell = (title, row) => row[title] && CELLS[title] ? CELLS[title](row[title], row) : row[title];

/** Adds why a broker does not respond, which the metadata log cannot tell. */
const withProbe = (row, { probed }) => ({ ...row, probe: probed?.brokers?.[row.broker] });

function textTable(rows, options) {
  const cells = (row) => Object.fromEntries(Object.keys(row).map((title) => [title, cell(title, row)]));
  return table(rows.map(cells), options);
}

function tile(place, label, value, tone) {
  return el("a", { class: `card tile ${tone || ""}`, href: address(place) },
    el("b", {}, value), el("span", {}, label));
}

const hasUnknownCount = ({ health }) => health.includes(null);
const minIsrHint = () => hint("The metadata log does not have the ", code("min.insync.replicas"), " of the brokers' files. ",
  code("quorate cluster health"), " asks the brokers.");

export async function overviewView(query, status) {
  const data = await get("overview", query);
  const fenced = data.brokers.filter((broker) => broker.state === "fenced").length;
  const live = !query.at && status.quorum;
  const leader = live ? live.leader_id : data.leader;
  return [
    el("div", { class: "tiles" },
      CONDITIONS.slice(0, 3).map(([name, tone, health], index) =>
        tile({ view: "partitions", health }, name, number(data.health[index]) ?? "unknown",
          data.health[index] === null ? "warn" : data.health[index] && tone)),
      tile({ view: "partitions" }, `partitions in ${plural(data.topic_count, "topic")}`, number(data.partition_count)),
      tile({ view: "brokers", state: "fenced" }, `of ${plural(data.brokers.length, "broker")} fenced`, number(fenced),
        fenced && "warn"),
      tile({ view: "quorum" }, live ? "active controller" : "last active controller",
        Number.isInteger(leader) ? `id ${leader}` : "unknown", live && live.problems.length && "warn")),
    el("div", { class: "two" },
      card("Topics that need attention",
        data.unhealthy_count > data.unhealthy.length
          ? link({ view: "topics", unhealthy: 1 }, `All ${number(data.unhealthy_count)}`)
          : link({ view: "topics" }, "All topics"),
        data.unhealthy.length
          ? table(data.unhealthy.map(({ name, health }) => ({ topic: topicLink(name), health: healthPills(health) })),
            WORST_FIRST)
          : empty("Every partition has a leader and all its replicas in sync."),
        hasUnknownCount(data) && minIsrHint()),
      card("Brokers", link({ view: "brokers" }, "All brokers"),
        textTable(data.brokers.map(({ broker, state, leaders, replicas, "out of sync": behind }) =>
          withProbe({ broker, state, leaders, replicas, "out of sync": behind }, status)),
        { name: "brokers", whole: true, limit: 8 }))),
    card("Latest changes", link({ view: "history" }, "Whole history"), stepList(data.steps, status)),
  ];
}

/** The partitions of a topic may differ in their number of replicas. */
function replicaCount({ fewest_replicas, replicas }) {
  return fewest_replicas === replicas ? `${replicas}` : `${fewest_replicas} to ${replicas}`;
}

export async function topicsView(query, status) {
  const { topics, page } = await get("topics", query);
  return card(plural(page.total, "topic"),
    [chips("unhealthy", [["", "all"], ["1", "need attention"]]), status.canChange && actionButton("create")],
    table(topics.map(({ name, health, partitions, min_isr, ...counts }) => ({
      topic: topicLink(name), health: healthPills(health), partitions: number(partitions),
      replicas: replicaCount(counts), "min ISR": min_isr ?? "unknown",
    })), WORST_FIRST),
    pager(page),
    topics.some(hasUnknownCount) && minIsrHint(),
    query.q && hint("Is a topic missing? ", link({ view: "history", topic: query.q }, "Search the history"), "."));
}

export async function tableView(query, status) {
  const { rows, page } = await get("table", query);
  const isConfigs = query.view === "configs";
  return card(plural(page.total, ROW_NOUNS[query.view]),
    [query.view === "brokers" && chips("state", [["", "all"], ["fenced", "fenced"]]),
      isConfigs && status.canChange && actionButton("brokerConfig")],
    rows.length
      ? textTable(rows.map((row) => withProbe(row, status)))
      : empty(query.q ? "Nothing matches the search." : "There are none at this offset."),
    pager(page),
    isConfigs && hint("A topic's value overrides a broker's, which overrides that of all brokers. ", STATIC_CONFIGS));
}

export async function guardrailsView(query, status) {
  const live = !query.at && status.quorum?.guardrails;
  const leader = live ? live.does_leader_ignore && "ignores" : status.kafka && "unknown";
  const refusalRow = ({ time_ms, operation, key, count }) => ({
    time: el("time", {}, dateTime(time_ms)), request: operation, guardrail: code(key), "refused items": number(count),
  });
  return [
    live && live.warnings.map((text) => el("div", { class: "card notice warn" }, `Warning: ${text}.`)),
    await tableView({ ...query, leader: leader || null }, status),
    live && card("Latest refusals", null,
      live.refusals.length
        ? table(live.refusals.map(refusalRow), { name: "refusals", whole: true })
        : empty("Nothing was refused."),
      hint("Each controller remembers its last 20 until it restarts. The audit log has all, with their principals.")),
  ];
}

export async function topicView(query, status) {
  const { canChange, probed } = status;
  const data = await get("topic", query);
  const { name: topic, id: topic_id } = data;
  const changes = card("Latest changes",
    [link({ view: "compare", topic }, "Compare two moments"), link({ view: "history", topic }, "Whole history")],
    stepList(data.steps, status));
  const notice = (...children) => el("div", { class: "card notice warn" }, children);
  const otherName = query.searched && notice(`No topic is named “${query.searched}”, so this page shows ${topic}. `,
    link({ view: "history", topic: query.searched }, "Search the history"), " for deleted topics.");
  if (!data.id) {
    const deletion = data.deletion && el("section", { class: "card onset warn", id: "deletion" },
      el("h2", {}, "This topic was deleted"), stepItem(data.deletion));
    return [otherName, deletion ?? notice("This topic does not exist at this offset."), changes];
  }
  const replicas = `${replicaCount(data)} ${data.replicas === 1 ? "replica" : "replicas"}`;
  const facts = [plural(data.partitions, "partition"), replicas, `min ISR ${data.min_isr ?? "unknown"}`];
  return [
    otherName,
    el("div", { class: "row", id: "facts" }, healthPills(data.health),
      data.protection && link({ view: "guardrails" }, pill("protected", "good")),
      el("span", { class: "hint spread" }, facts.join(" · "), " · id ", code(data.id)),
      canChange && ["alter", "config", "delete"].map((name) => actionButton(name, { topic, topic_id }))),
    data.onsets.map((onset) => onsetCard(onset, status)),
    card("Partitions", null,
      table(data.rows.map((row) => ({ ...partitionRow(row, canChange, probed), topic: null })), WORST_FIRST), pager(data.page),
      hasUnknownCount(data) && minIsrHint()),
    configsCard(data.configs, query.defaults,
      canChange && ((config) => actionButton("config", { topic, topic_id, ...config }, "Edit")),
      ["A ", link({ view: "configs", q: "broker" }, "single broker"), " may have other defaults. "]),
    data.acl_count > 0 && card(`${plural(data.acl_count, "ACL")} on this topic`,
      link({ view: "acls" }, "All ACLs"), textTable(data.acls, { name: "acls" })),
    changes,
  ];
}

export async function partitionsView(query, { canChange, probed }) {
  const { rows, page } = await get("partitions", query);
  const roles = [["", "any role"], ["leader", "leader"], ["follower", "follower"], ["out_of_sync", "out of sync"]];
  return card(plural(page.total, "partition"),
    [query.broker && chips("role", roles),
      chips("health", [["", "any health"], ...CONDITIONS.map(([label, , health]) => [health, label])])],
    rows.length ? table(rows.map((row) => partitionRow(row, canChange, probed)), WORST_FIRST) : empty("No partition matches."),
    pager(page),
    rows.some(hasUnknownCount) && minIsrHint());
}

export async function brokerView(query, status) {
  const [{ facts, marks, configs, steps }, partitions, { disks }] = await Promise.all(
    [get("broker", query), partitionsView(query, status), status.live && !query.at ? get("disks", query) : {}]);
  const { broker } = facts;
  const fact = (title, content) => content && [el("dt", {}, title), el("dd", {}, content)];
  // An inherited value is edited where it is set: on this broker, removing it would change nothing.
  const editButton = (config, source) => source === "all brokers"
    ? actionButton("brokerConfig", config, "Edit for all")
    : actionButton("brokerConfig", { broker, ...config }, "Edit");
  const count = (role, label, value, tone) => tile({ view: "broker", broker, role }, label, value, tone);
  return [
    el("div", { class: "two" },
      el("section", { class: "card", id: "facts" }, el("dl", {},
        ["state", "rack", "listeners", "epoch", "online directories", "cordoned directories"]
          .map((title) => fact(title, cell(title, withProbe(facts, status)))),
        fact("marks", marks.length
          ? marks.map(({ name, effect }) =>
            el("div", {}, link({ view: "guardrails", q: name }, pill(name, "warn")), " ", effect))
          : "none"))),
      el("div", { class: "tiles counts" },
        count(null, "replicas", facts.replicas),
        count("leader", "leaderships", facts.leaders),
        count("out_of_sync", "replicas out of sync", facts["out of sync"], facts["out of sync"] !== "0" && "warn"))),
    diskCards(disks),
    partitions,
    configsCard(configs, query.defaults,
      status.canChange && editButton, null,
      status.canChange && actionButton("brokerConfig", { broker })),
    card("Latest changes",
      [link({ view: "compare", broker }, "Compare two moments"), link({ view: "history", broker }, "Whole history")],
      stepList(steps, status)),
  ];
}

function onsetCard({ condition, tone, step }, { loading_history }) {
  const earlier = loading_history ? "a change that has not been loaded yet" : "before the history begins";
  return el("section", { class: `card onset ${tone}` },
    el("h2", {}, `Partitions have been ${condition} since ${step ? "this change" : earlier}`),
    EFFECTS[condition] && hint(EFFECTS[condition]),
    step && stepItem(step));
}

function partitionRow({ wait: logged, topic_id, ...row }, canChange, probed) {
  const { topic, partition, leader, replicas } = row;
  const inSync = row.ISR.split(", ");
  const replica = (broker) => el("a", {
    class: `replica ${inSync.includes(broker) ? "" : "behind"}`,
    title: inSync.includes(broker) ? "in sync" : "out of sync",
    href: address({ view: "broker", broker }),
  }, broker);
  const wait = logged && !logged.is_stuck && probed?.waits?.[`${topic}-${partition}`] || logged;
  const actions = ["elect", row.adding || row.removing ? "cancel" : "reassign"];
  return {
    ...row,
    topic: topicLink(topic),
    leader: leader === "none" ? leader : brokerLink(leader),
    health: [healthPills(row.health, false),
      wait && el("div", { class: "hint about" }, wait.is_stuck && [pill("stuck", "bad"), " "], `waits for ${wait.text}`)],
    replicas: replicas.split(", ").map(replica),
    actions: canChange && actions.map((name) => actionButton(name, { topic, topic_id, partition, replicas })),
  };
}

function configsCard(configs, withDefaults, editButton, note, addButton) {
  const rows = configs.filter((config) => withDefaults || !config.is_default)
    .map(({ key, description, value, source, overrides, is_sensitive }) => ({
      key, description, value, "comes from": source, overrides,
      actions: editButton && !is_sensitive && editButton({ key, value }, source),
    }));
  return card("Configs",
    [link({ defaults: withDefaults ? null : 1 }, withDefaults ? "Hide defaults" : "Show defaults"), addButton],
    textTable(rows, { name: "configs", whole: true, initial: "key" }),
    hint(!rows.length && "No config is set. ", note, STATIC_CONFIGS));
}
