// Shows one moment of a run: the picture, the logs, the captions and the buttons.

import { canCut, labelOf, nodeActions, suggestValue, systemActions } from "./actions.js";
import { el, fill } from "./base.js";
import { command } from "./lesson.js";
import { legend, line, logRow, showLog, table } from "./panels.js";
import { countUntil, seconds } from "./recording.js";
import { byId, reveal, setText, update, updateList } from "./regions.js";
import { RoleDiagram } from "./roles.js";
import { Stage } from "./stage.js";

const MOST_LINES = 60;

export class RunView {
  #selected = null;
  #frame = null;
  #facts = el("span", { class: "hint facts" });

  /** `live` is false on an exported page, which cannot compute another run. */
  constructor({ live, act, seek, reseed }) {
    Object.assign(this, { live, act, seek, reseed });
    this.stage = new Stage(byId("stage"), { onSelect: (name) => this.#select(name), onCut: (side) => act("cut", side) });
    new ResizeObserver(() => this.#showNewestRow()).observe(byId("tables"));
    addEventListener("resize", () => this.run && this.#redraw());
  }

  load(run, lesson) {
    const step = lesson.steps[run.state.step - 1];
    if (step !== this.step) {
      this.#selected = null;
      this.roles = new RoleDiagram(byId("roles"), byId("reasons"), step.transitions);
    }
    Object.assign(this, { run, lesson, step });
    byId("player").classList.toggle("empty", run.nodes.length === 0);
    byId("details").hidden = run.nodes.length === 0;
    byId("roles-card").hidden = step.transitions.length === 0;
    byId("story-card").hidden = run.captions.length === 0;
    byId("stage").classList.toggle("cuttable", this.live && canCut(run.actions));
    setText("log-title", run.entries.length > 0 ? run.names.logs : "Nodes");
    fill(byId("legend"), legend(run));
    fill(byId("measured"), run.measured.map(table));
    Object.assign(byId("time"), { min: run.begin_ms, max: run.end_ms });
    const mark = (kind) => ({ at_ms }) => at_ms >= run.begin_ms && el("i", {
      class: kind, style: { left: `${100 * (at_ms - run.begin_ms) / (run.end_ms - run.begin_ms || 1)}%` },
    });
    fill(byId("marks"), run.clicks.map(mark("click")), run.captions.map(mark("caption")));
    suggestValue(run.clicks);
  }

  show(time) {
    this.time = time;
    const frame = this.run.frameAt(time);
    if (frame !== this.#frame) this.#showFrame(frame);
    this.stage.showTime(time, this.run.messagesAt(time));
    this.#showActions(frame, this.run.clicks.slice(0, countUntil(this.run.clicks, time)));
    this.#showCaptions(time, frame.outcome);
    this.#showLines(this.run.lines, countUntil(this.run.lines, time));
    byId("time").value = Math.floor(time);
    setText("clock", seconds(Math.floor(time)));
  }

  #select(name) {
    this.#selected = name;
    this.#redraw();
  }

  #redraw() {
    this.#frame = null;
    this.show(this.time);
  }

  #showFrame(frame) {
    this.#frame = frame;
    this.stage.showFrame(frame, this.#selected);
    this.roles.showFrame(frame);
    byId("player").classList.toggle("has-selection", this.#selected !== null);
    setText("summary", frame.summary);
    byId("summary").className = frame.tone;
    const nodes = frame.nodes.filter((node) => node.log || node.note);
    updateList(byId("logs"), nodes.map((node) => node.name), logRow);
    nodes.forEach((node, index) =>
      showLog(byId("logs").children[index], node, this.run.names, node.name === this.#selected));
    byId("legend").hidden = !nodes.some((node) => node.log?.length);
    const before = byId("tables").textContent;
    updateList(byId("tables"), frame.tables, table);
    if (before !== byId("tables").textContent) this.#showNewestRow();
  }

  #showNewestRow() {
    byId("tables").scrollTop = byId("tables").scrollHeight;
  }

  #showActions(frame, clicks) {
    const { actions, state } = this.run;
    const node = frame.nodes.find((one) => one.name === this.#selected);
    const settings = clicks.filter((click) => actions.find((one) => one.name === click.action).choices.length > 0);
    const inputs = [this.step, state.seed, frame.nodes.length, frame.cut.join(), settings.length];
    update(this.#facts, [node], () => node?.facts.map(([label, value]) => `${label}: ${value}`).join(" · "));
    const labels = actions.map((action) => labelOf(action, node));
    update(byId("node-actions"), [...inputs, ...labels, node?.name, node?.status], () => node
      ? [el("b", {}, node.name), this.live && nodeActions(actions, node, frame, clicks, this.act), this.#facts]
      : this.live && el("span", {}, el("b", {}, "Break it. "), "Click a node to see what you can do to it.",
        canCut(actions) && " Drag a line through the picture to cut the network."));
    update(byId("actions"), inputs, () => this.live
      ? [systemActions(actions, frame, clicks, this.act), el("span", { class: "spread" }),
        el("button", { onclick: this.reseed, title: `This run has seed ${state.seed}` }, "Another seed")]
      : el("span", { class: "hint" }, "This page is a recording. To change the run, start ", command(this.lesson, state)));
  }

  /** From the reader's first click on, the caption is the outcome of the latest click. */
  #showCaptions(time, outcome) {
    const { captions, state, violation, end_ms, script_end_ms } = this.run;
    const past = captions.slice(0, countUntil(captions, time));
    let text = past.filter((one) => one.at_ms === past.at(-1).at_ms).map((one) => one.text).join(" ");
    const answers = time >= state.clicks[0]?.[0];
    if (answers) text = outcome.text;
    else if (text && time > script_end_ms) text = "The story of this step is over. The nodes keep running.";
    const broken = violation !== null && time >= end_ms;
    if (broken) text = `An invariant is broken: ${violation}. ${state.clicks.length === 0 ? text : ""}`;
    else if (time >= end_ms && !this.run.can_continue) text = "This run has reached its limit. Go back, or start again.";
    byId("narrator").classList.toggle("broken", broken);
    byId("caption").className = answers && !broken ? outcome.tone : "";
    setText("caption", text || this.step.title);
    update(byId("story"), [captions, past.length], () => past.map((one) =>
      el("li", {}, el("button", { onclick: () => { this.seek(one.at_ms); reveal("player"); } }, one.text))));
  }

  // The newest line comes first.
  #showLines(lines, count) {
    updateList(byId("lines"), lines.slice(Math.max(count - MOST_LINES, 0), count).reverse(), line);
  }
}
