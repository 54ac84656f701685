// The fields for a config's key and value. They suggest the resource's keys, and explain the chosen one.

import { el, errorBox, fill, get } from "./base.js";
import { code, hint } from "./parts.js";
import { readable, withUnit } from "./units.js";

const COMMON = /^(log\.)?(retention\.|cleanup\.policy|min\.insync|max\.message|message\.max)/;
let editors = 0;

/** Edits a config of `given.topic`, or of the broker that `brokerInput` names. */
export function configEditor(given, valueLabel, brokerInput) {
  let [keys, selected, problem] = [null, -1, null];
  const id = `suggestions-${++editors}`;
  const input = (name, more) => el("input", {
    name, value: given[name], autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...more,
  });
  const key = input("key", {
    role: "combobox", "aria-controls": id, "aria-autocomplete": "list", placeholder: "Type to search", onkeydown,
  });
  const value = input("value");
  const list = el("div", { id, class: "suggestions", role: "listbox", "aria-label": "Suggestions", tabindex: -1 });
  const [help, unit] = [el("div"), el("output", { class: "unit" })];

  async function load() {
    const broker = brokerInput?.value;
    list.setAttribute("aria-busy", true);
    const answer = await get("keys", { topic: given.topic, broker }).catch((error) => ({ error }));
    if (broker !== brokerInput?.value) return;
    [keys, problem] = [answer.keys, answer.error];
    list.removeAttribute("aria-busy");
    draw();
  }

  function draw() {
    const typed = key.value.trim();
    const chosen = keys?.find((entry) => entry.key === typed);
    const suggested = chosen ? [] : matches(keys ?? [], typed);
    fill(list, suggested.map((entry, index) =>
      el("div", { id: `${id}-${index}`, role: "option", onclick: () => choose(entry.key) },
        code(entry.key), el("div", { class: "hint" }, entry.description))));
    key.setAttribute("aria-expanded", suggested.length > 0);
    select(-1);
    fill(help, problem && errorBox(problem), chosen && keyHelp(chosen),
      keys && !chosen && !suggested.length && hint("No key that the console can suggest here matches this text."));
    unit.value = readable(typed, value.value);
  }

  function select(index) {
    selected = index;
    [...list.children].forEach((option, position) => option.setAttribute("aria-selected", position === index));
    key.setAttribute("aria-activedescendant", list.children[index]?.id ?? "");
    list.children[index]?.scrollIntoView({ block: "nearest" });
  }

  function choose(name) {
    key.value = name;
    key.dispatchEvent(new Event("input", { bubbles: true }));
    value.focus();
  }

  /** Enter does not submit the form from here, because the value that is still empty would remove the config. */
  function onkeydown(event) {
    const count = list.children.length;
    if (event.key === "ArrowDown") select(Math.min(selected + 1, count - 1));
    else if (event.key === "ArrowUp") select(Math.max(selected - 1, -1));
    else if (event.key !== "Enter") return;
    else if (count) list.children[Math.max(0, selected)].click();
    else value.focus();
    event.preventDefault();
  }

  brokerInput?.addEventListener("input", load);
  load();
  return el("div", { class: "editor stack", oninput: draw },
    el("label", {}, "Key", key), list, help, el("label", {}, valueLabel, value), unit);
}

/** Matches in the name come before those in the description, and common keys before rare ones. */
function matches(keys, typed) {
  const has = (text) => typed.toLowerCase().split(/\s+/).every((word) => text.toLowerCase().includes(word));
  const rank = ({ key }) => 4 * key.startsWith(typed) + 2 * has(key) + COMMON.test(key);
  return keys.filter(({ key, description }) => has(`${key} ${description}`)).sort((a, b) => rank(b) - rank(a));
}

function keyHelp({ key, description, default: initial, allowed, current }) {
  const line = (title, text) => [el("dt", {}, title), el("dd", {}, text)];
  const shown = (text) => text === null ? "not set" : withUnit(key, text) || "empty";
  return el("div", { class: "key-help" }, el("p", {}, description), el("dl", {},
    current && line("Now", `${shown(current.value)}, set on ${current.source}`),
    line("Default", shown(initial)),
    line("Allowed", allowed)));
}

/** Any number of configs for a new topic. */
export function configList(onChange) {
  const add = el("button", { type: "button", onclick: addEditor }, "Add a config");
  const node = el("div", { class: "config-list stack" }, add);

  function addEditor() {
    const editor = configEditor({ topic: "" }, "Value");
    const onclick = () => {
      editor.remove();
      add.focus();
      onChange();
    };
    editor.append(el("button", { type: "button", onclick }, "Remove"));
    add.before(editor);
    editor.querySelector("input").focus();
  }

  const pair = (editor) => Object.fromEntries([...editor.querySelectorAll("input")].map(({ name, value }) => [name, value]));
  return { node, values: () => [...node.querySelectorAll(".editor")].map(pair) };
}
