// The lab's page. It holds the state, asks the server for the run of that state, and plays it.

import { isEditingValue } from "./actions.js";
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
/** The request that is on its way, and what the reader has chosen meanwhile: whether to play, and which moment. */
let loading = null;
let usesPointer = false;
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

/**
 * Shows the run of a state. If there is none, the page keeps the run that it has, says why in the element
 * `problemId`, and returns false.
 */
async function load(request, shouldPlay, time = null, problemId = "problem") {
  const own = loading = { request, shouldPlay, time };
  player.setPlaying(false);
  document.body.setAttribute("aria-busy", "true");
  const answer = await fetchRun(request).catch((error) => error);
  if (own !== loading) return false;
  loading = null;
  if (answer instanceof Error) {
    report(answer, problemId);
    player.setPlaying(false);
  } else {
    const before = run?.state;
    run = new Recording(answer);
    lesson = lessons.find((one) => one.name === run.state.lesson);
    if (!exported) history.replaceState(null, "", `#${run.text}`);
    const continues = request.at_ms > 0 || request.clicks?.length > 0;
    report(!continues && run.notice && new Error(run.notice));
    document.querySelector("main").hidden = false;
    runView.load(run, lesson);
    const isSameStep = before?.lesson === run.state.lesson && before.step === run.state.step;
    player.load(run, (isSameStep ? own.time : null) ?? run.state.at_ms, lesson.steps[run.state.step - 1].speed);
    if (!run.scripted) player.release();
    player.setPlaying(own.shouldPlay(run.state));
  }
  showMenu(lessons, lesson, addressOf);
  if (run) showLesson(lesson, run.state, exported ? null : setOption);
  document.body.setAttribute("aria-busy", "false");
  return !(answer instanceof Error);
}

function report(error, id = "problem") {
  const close = el("button", { onclick: () => report(null), "aria-label": "Dismiss" }, "×");
  for (const place of document.querySelectorAll(".problem")) {
    fill(place, error && place.id === id ? [errorBox(error), close] : []);
  }
}

function openAddress() {
  scrollTo(0, 0);
  return load({ text: location.hash.slice(1) || lessons[0].name }, (state) => autoplay && !state.at_ms);
}

/** Afterwards the reader sees what has changed: the run, or else only the measurements. Tells whether it started. */
async function restart(changes, problemId) {
  const before = run;
  if (!await load({ ...run.state, clicks: [], at_ms: 0, ...changes }, () => autoplay, null, problemId)) return false;
  const differs = (key) => JSON.stringify(before[key]) !== JSON.stringify(run[key]);
  reveal(differs("measured") && !differs("frames") ? "measured" : "player");
  return true;
}

/** A slider beside the player stays in view, even if a part of its result does not. */
async function setOption(name, value) {
  const hasStarted = await restart({ options: { ...run.state.options, [name]: value } }, "slider-problem");
  if (byId("slider-problem").hasChildNodes()) reveal("slider-problem");
  const isBeside = byId("sliders").getBoundingClientRect().right <= byId("player").getBoundingClientRect().left;
  if (hasStarted && isBeside) reveal("sliders");
}

/**
 * Puts a click into the run and drops those after it. Quick clicks wait for each other.
 * Tells whether the click was accepted, by the lab and by the node.
 */
function act(action, nodes = [], value = "") {
  const at_ms = Math.floor(player.time);
  const goesOn = autoplay && player.atEnd && !loading;
  clicksDone = clicksDone.then(async () => {
    const clicks = [...run.state.clicks.filter(([time]) => time <= at_ms), [at_ms, action, nodes, value]];
    const playing = isPlaying() || goesOn;
    const isLoaded = await load({ ...run.state, clicks, at_ms }, () => playing, Math.floor(player.time));
    reveal("player");
    return isLoaded && run.frameAt(at_ms).outcome.tone !== "bad";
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

/** The picture stands still while a run loads, so this tells what it will do afterwards. */
function isPlaying() {
  return loading ? loading.shouldPlay(loading.request) : player.playing;
}

function setPlaying(playing) {
  if (loading) loading.shouldPlay = () => playing;
  player.setPlaying(playing && !loading);
}

function moveTo(time) {
  if (loading) loading.time = time;
  player.seek(time);
}

function seek(time) {
  setPlaying(false);
  moveTo(time);
}

function togglePlay() {
  if (player.atEnd && !loading) {
    if (canExtend()) return extend();
    player.seek(0);
  }
  player.release();
  setPlaying(!isPlaying());
}

/** The label and the effect of the button beside the caption. It says "Continue" only if the lesson waits for it. */
function nextMove() {
  if (run.scripted && !player.atEnd && run.captions.length > 0) {
    if (isPlaying() && player.holding) return ["Skip", () => player.release()];
    if (!isPlaying() && autoplay) return ["Continue", togglePlay];
    return [isPlaying() ? "Skip" : "Continue", () => moveTo(player.nextCaption?.at_ms ?? run.end_ms)];
  }
  if (run.state.clicks.length > 0 && !isPlaying() && !player.atEnd) return ["Continue", togglePlay];
  if (run.state.step < lesson.steps.length) {
    return ["Next step", () => location.assign(`#${lesson.name}/${run.state.step + 1}`)];
  }
  const following = lessons[lessons.indexOf(lesson) + 1];
  return following ? ["Next lesson", () => location.assign(addressOf(following))] : [""];
}

function playerState() {
  if (isPlaying()) return player.holding ? `Goes on in ${player.holdSeconds} s` : "Playing";
  return player.atEnd ? "Finished" : "Paused";
}

function show() {
  runView.show(player.time);
  byId("hold").style.scale = `${player.holdLeft} 1`;
  setText("play", isPlaying() ? "Pause" : "Play");
  setText("next", nextMove()[0]);
  setText("player-state", playerState());
  byId("next").classList.toggle("main", !isPlaying());
}

async function share() {
  if (!run) return;
  setPlaying(false);
  const text = await post("text", { ...run.state, at_ms: Math.floor(player.time) });
  byId("share-text").value = `${lesson.command} --open ${text}`;
  setText("copy", "Copy");
  byId("share-dialog").showModal();
  byId("share-text").select();
}

/** A control keeps its keys only for a reader who came to it with the keyboard, or who is editing a text. */
function ownsKey({ target, key }) {
  if (target.closest("dialog[open]")) return true;
  if (target.id === "value") return isEditingValue();
  const controls = key === " " ? "button, summary, [role=button], input:not([type=range])" : "input:not(#time)";
  return !usesPointer && target.closest(`${controls}, select`) !== null;
}

function onKey(event) {
  if (event.key === "Tab" && !event.target.closest("dialog")) usesPointer = false;
  const id = { " ": "play", ArrowLeft: "back", ArrowRight: "forth" }[event.key];
  if (!id || !run || event.altKey || event.ctrlKey || event.metaKey || ownsKey(event)) return;
  event.preventDefault();
  event.stopPropagation();
  if (usesPointer && event.target.id !== "value") event.target.blur();
  byId(id).click();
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
  addEventListener("keydown", onKey, { capture: true });
  addEventListener("pointerdown", () => { usesPointer = true; }, { capture: true });
  lessons = exported?.lessons ?? await get("lessons");
  addEventListener("hashchange", openAddress);
  await openAddress();
}

start().catch(report);
