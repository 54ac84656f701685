// The quorum: its nodes now, and leaders, lag and disk speed as lanes over time.

import { el, get, svg } from "./base.js";
import { axis } from "./history.js";
import { card, code, empty, hint, number, pill, plural, sortedAs, table } from "./parts.js";
import { link } from "./route.js";
import { dateTime, duration } from "./time.js";

/** `words` has the names that `quorate quorum status` prints, where the JSON document keeps an older word. */
const shown = (word, words) => words[word] ?? word;
const stateTone = (state) => ({ "in step": "good", unreachable: "bad", silent: "bad", "no vote": "bad", "disk stalled": "bad" })[state] ?? "warn";
const durationCell = (ms, suffix) => Number.isFinite(ms) && sortedAs(ms, duration(ms), suffix);

export async function quorumView(query, status) {
  const live = !query.at && status.quorum;
  const [data, samples] = await Promise.all([get("quorum", query), live ? get("samples", query) : []]);
  return [
    live ? liveNodes(live, status.words) : loggedNodes(data, query),
    card("Leaders over time", null, leaderLanes(data, status)),
    samples.length > 1 && card("State, lag and disk speed of the voters", null, sampleLanes(samples, status.words)),
    card("Elections", null,
      data.elections.length
        ? table(data.elections.toReversed().map(electionRow), { name: "elections", whole: true })
        : empty(status.loading_history ? "None has been loaded yet." : "The history has none."),
      hint("The log does not record why an election began. Each reason is inferred from the records around it.")),
  ];
}

function liveNodes({ leader_id, leader_epoch, high_watermark, nodes }, words) {
  const headline = Number.isInteger(leader_id)
    ? `Controller ${leader_id} leads epoch ${leader_epoch}` : "There is no active controller";
  const hasKafka = nodes.some((node) => node.kind === "kafka");
  return card(headline, high_watermark && pill(`high watermark ${high_watermark}`),
    table(nodes.map((node) => ({
      node: node.id,
      kind: hasKafka && node.kind,
      role: node.leader ? el("b", {}, "leader") : shown(node.role, words),
      state: pill(shown(node.state, words), stateTone(node.state)),
      "log end": node.log_end_offset,
      lag: number(node.lag),
      "last fetch": durationCell(node.last_fetch_ms_ago, " ago"),
      "caught up": durationCell(node.last_caught_up_ms_ago, " ago"),
      "median flush": durationCell(node.flush_median_ms),
      address: node.address && code(node.address),
      note: node.not_asked && el("span", { class: "hint", title: node.not_asked }, "unreachable from this host"),
    })), { whole: true }));
}

/** A log tells who led, never who leads. */
function loggedNodes({ leader, epoch, voters }, { at }) {
  const headline = Number.isInteger(leader)
    ? `Controller ${leader} led epoch ${epoch} at ${at ? "this moment" : "the end of this log"}` : "No leader is known";
  return card(headline, null, `Voters: ${voters.join(", ") || "not in this part of the log"}`,
    hint("Lag and disk speed are not in the log. Only a running cluster reports them."));
}

function electionRow({ time, moment, epoch, leader, votes, silence_ms, reason }) {
  return {
    time: link({ view: "history", at: moment }, el("time", {}, dateTime(time))),
    epoch,
    leader,
    votes: votes.join(", "),
    "no records for": silence_ms > 0 && durationCell(silence_ms),
    reason,
  };
}

function placed(from, to, start, end) {
  const percent = (ms) => `${100 * ms / Math.max(1, end - start)}%`;
  return { left: percent(from - start), width: percent(to - from) };
}

function lane(label, ...children) {
  return [el("span", {}, label), el("div", { class: "lane" }, children)];
}

function leaderLanes({ elections, voters, first_leader, next_election }, { start, end, quorum }) {
  const first = first_leader ?? (elections.length || next_election ? null : quorum?.leader_id) ?? null;
  const spans = [...(first === null ? [] : [{ leader: first, time: start.time }]), ...elections];
  const ids = [...new Set([...voters, ...spans.map((span) => span.leader)])].sort((a, b) => a - b);
  const lastRecordBefore = (next) => next ? next.time - next.silence_ms : next_election ?? end.time;
  const bar = ({ time, epoch }, index) => el("span", {
    class: "leads",
    title: `leader${epoch ? ` of epoch ${epoch}` : ""} from ${dateTime(time)}`,
    style: placed(time, lastRecordBefore(spans[index + 1]), start.time, end.time),
  }, el("span", {}, el("span", { class: "word" }, epoch ? "epoch " : "leader"), epoch));
  return el("div", { class: "lanes" },
    ids.map((id) => lane(`Controller ${id}`, spans.map((span, index) => span.leader === id && bar(span, index)))),
    axis(start.time, end.time));
}

function sampleLanes(samples, words) {
  const [start, end] = [samples[0].time, samples.at(-1).time];
  const ids = [...new Set(samples.flatMap((sample) => Object.keys(sample.voters)))];
  const peak = (key) =>
    Math.max(-1, ...samples.flatMap(({ voters }) => Object.values(voters).map((voter) => voter[key] ?? -1)));
  const [lag, flush] = [peak("lag"), peak("flush_median_ms")];
  const line = (id, key, top) => svg("polyline", {
    class: key,
    points: samples.filter(({ voters }) => Number.isFinite(voters[id]?.[key]))
      .map(({ time, voters }) => [(time - start) / (end - start), 0.7 - 0.6 * voters[id][key] / (top || 1)]).join(" "),
  });
  const states = (id) => samples.slice(1).map(({ time, voters }, index) => voters[id] && el("i", {
    class: `band ${stateTone(voters[id].state)}`,
    title: `${dateTime(time)}: ${shown(voters[id].state, words)}`,
    style: placed(samples[index].time, time, start, end),
  }));
  return [
    el("div", { class: "lanes tall" },
      ids.map((id) => lane(`Controller ${id}`,
        svg("svg", { viewBox: "0 0 1 1", preserveAspectRatio: "none" },
          line(id, "lag", lag), line(id, "flush_median_ms", flush)),
        states(id))),
      axis(start, end)),
    hint(`Solid line: lag, up to ${plural(Math.max(0, lag), "record")}. `,
      flush < 0 ? "No flush time is reported. " : `Dashed line: median flush, up to ${flush} ms. `,
      "The band is thick while a voter lags or does not respond."),
  ];
}
