// The lab's page. It holds the state, asks the server for the run of that state, and plays it.

import { el, embeddedData, errorBox, fill, get, post, themeButton } from "./base.js";
import { RunView } from "./run_view.js";
import { showLesson, showMenu } from "./lesson.js";
import { Player } from "./player.js";
import { Recording } from "./recording.js";
import { byId, reveal, setText } from "./regions.js";

const exported = embeddedData();
const autoplay = !matchMedia("(prefers-reduced-motion: reduce)").matches;
const player = new Player({ onChange: show, onEnd: () => isFreePlay() && extend() });
const runView = new RunView({
  live: !exported,
  act,
  seek,
  reseed: () => restart({ seed: Math.floor(Math.random() * 100_000) }),
});
let lessons = [];
let lesson = null;
let run = null;
let latestRequest = null;
let clicksDone = Promise.resolve();

function addressOf({ name }) {
  return exported ? `${name}.html` : `#${name}`;
}

async function fetchRun(request) {
  if (!exported) return post("run", request);
  const step = request.step ?? request.text.split("/")[1] ?? 1;
  if (!exported.runs[step - 1]) throw new Error(`This lesson has steps 1 to ${exported.runs.length}.`);
  return exported.runs[step - 1];
}

/** Shows the run of a state. If there is none, the page keeps the run that it has, and says why. */
async function load(request, shouldPlay) {
  latestRequest = request;
  player.setPlaying(false);
  document.body.setAttribute("aria-busy", "true");
  const answer = await fetchRun(request).catch((error) => error);
  if (request !== latestRequest) return;
  if (answer instanceof Error) {
    report(answer);
  } else {
    run = new Recording(answer);
    lesson = lessons.find((one) => one.name === run.state.lesson);
    if (!exported) history.replaceState(null, "", `#${run.text}`);
    report(run.notice && new Error(run.notice));
    document.querySelector("main").hidden = false;
    runView.load(run, lesson);
    player.load(run, run.state.at_ms, lesson.steps[run.state.step - 1].speed);
    if (!run.scripted) player.release();
    player.setPlaying(shouldPlay(run.state));
  }
  showMenu(lessons, lesson, addressOf);
  if (run) showLesson(lesson, run.state, exported ? null : setOption);
  document.body.setAttribute("aria-busy", "false");
}

function report(error) {
  const close = el("button", { onclick: () => report(null), "aria-label": "Dismiss" }, "×");
  fill(byId("problem"), error ? [errorBox(error), close] : []);
}

function openAddress() {
  scrollTo(0, 0);
  return load({ text: location.hash.slice(1) || lessons[0].name }, (state) => autoplay && state.at_ms === 0);
}

/** Afterwards the reader sees what has changed: the run, or else only the measurements. */
async function restart(changes) {
  const before = run;
  await load({ ...run.state, clicks: [], at_ms: 0, ...changes }, () => autoplay);
  const differs = (key) => JSON.stringify(before[key]) !== JSON.stringify(run[key]);
  reveal(differs("measured") && !differs("frames") ? "measured" : "player");
}

function setOption(name, value) {
  restart({ options: { ...run.state.options, [name]: value } });
}

/** Puts a click into the run and drops those after it. Quick clicks wait for each other. */
function act(action, nodes = [], value = "") {
  clicksDone = clicksDone.then(() => {
    const at_ms = Math.floor(player.time);
    const clicks = [...run.state.clicks.filter(([time]) => time <= at_ms), [at_ms, action, nodes, value]];
    const goOn = player.playing || (autoplay && player.atEnd);
    return load({ ...run.state, clicks, at_ms }, () => goOn).then(() => reveal("player"));
  });
  return clicksDone;
}

function isFreePlay() {
  return canExtend() && (!run.scripted || lesson.name === "cluster");
}

function canExtend() {
  return !exported && run.can_continue;
}

function extend() {
  load({ ...run.state, at_ms: run.end_ms + 1 }, () => true);
}

function seek(time) {
  player.setPlaying(false);
  player.seek(time);
}

function togglePlay() {
  if (player.atEnd && canExtend()) return extend();
  if (player.atEnd) player.seek(0);
  player.release();
  player.setPlaying(!player.playing);
}

/** The label and the effect of the button beside the caption. It says "Continue" only if the lesson waits for it. */
function nextMove() {
  if (run.scripted && !player.atEnd && run.captions.length > 0) {
    if (player.playing && player.holding) return ["Skip", () => player.release()];
    if (!player.playing && autoplay) return ["Continue", togglePlay];
    return [player.playing ? "Skip" : "Continue", () => player.seek(player.nextCaption?.at_ms ?? run.end_ms)];
  }
  if (run.state.clicks.length > 0 && !player.playing && !player.atEnd) return ["Continue", togglePlay];
  if (run.state.step < lesson.steps.length) {
    return ["Next step", () => location.assign(`#${lesson.name}/${run.state.step + 1}`)];
  }
  const following = lessons[lessons.indexOf(lesson) + 1];
  return following ? ["Next lesson", () => location.assign(addressOf(following))] : [""];
}

function playerState() {
  if (player.playing) return player.holding ? `Goes on in ${player.holdSeconds} s` : "Playing";
  return player.atEnd ? "Finished" : "Paused";
}

function show() {
  runView.show(player.time);
  byId("hold").style.scale = `${player.holdLeft} 1`;
  setText("play", player.playing ? "Pause" : "Play");
  setText("next", nextMove()[0]);
  setText("player-state", playerState());
  byId("next").classList.toggle("main", !player.playing);
}

async function share() {
  if (!run) return;
  player.setPlaying(false);
  const text = await post("text", { ...run.state, at_ms: Math.floor(player.time) });
  byId("share-text").value = `${lesson.command} --open ${text}`;
  setText("copy", "Copy");
  byId("share-dialog").showModal();
  byId("share-text").select();
}

function onKey(event) {
  const id = { " ": "play", ArrowLeft: "back", ArrowRight: "forth" }[event.key];
  const ownKeys = event.key === " " ? "button, summary, [role=button], input:not([type=range])" : "input:not(#time)";
  if (!id || !run || event.altKey || event.ctrlKey || event.metaKey) return;
  if (event.target.closest(`${ownKeys}, select, dialog`)) return;
  event.preventDefault();
  byId(id).click();
}

/** A button that was clicked with the mouse gives up the focus, so that Space pauses instead of pressing it. */
function dropFocus({ detail, target }) {
  if (detail > 0 && target.closest("main :is(button, summary, [role=button])")) document.activeElement.blur();
}

async function start() {
  byId("tools").append(themeButton());
  byId("share").hidden = Boolean(exported);
  const buttons = {
    play: togglePlay,
    back: () => seek(run.momentBefore(player.time)),
    forth: () => seek(run.momentAfter(player.time)),
    again: () => restart({}),
    next: () => nextMove()[1](),
    share: () => share().catch(report),
    copy: () => navigator.clipboard.writeText(byId("share-text").value).then(() => setText("copy", "Copied"), report),
    close: () => byId("share-dialog").close(),
  };
  for (const [id, onclick] of Object.entries(buttons)) byId(id).addEventListener("click", onclick);
  byId("time").addEventListener("input", (event) => seek(Number(event.target.value)));
  byId("speed").addEventListener("change", (event) => { player.speed = Number(event.target.value); });
  addEventListener("keydown", onKey);
  addEventListener("click", dropFocus, { capture: true });
  lessons = exported?.lessons ?? await get("lessons");
  addEventListener("hashchange", openAddress);
  await openAddress();
}

start().catch(report);
