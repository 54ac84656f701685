// The buttons with which the reader changes a run. `act(action, nodes, value)` puts a click into it.

import { el } from "./base.js";

const valueInput = el("input", { id: "value", maxlength: 24, size: 6, "aria-label": "Value", autocomplete: "off" });

let isSent = false;
for (const name of ["keydown", "input", "pointerdown"]) valueInput.addEventListener(name, () => { isSent = false; });

/** A rejected value stays in its field, but the keys go to the player until the reader turns to it again. */
export function isEditingValue() {
  return valueInput.value !== "" && !isSent;
}

/** Offers a value that the run has not used yet. */
export function suggestValue(clicks) {
  let number = 1;
  while (clicks.some((click) => click.value === `v${number}`)) number += 1;
  valueInput.placeholder = `v${number}`;
}

/** The second click of a double click would repeat the action, or hit the button that has replaced this one. */
function button(id, label, onclick) {
  return el("button", { id, onclick: (event) => event.detail < 2 ? onclick?.() : event.preventDefault() }, label);
}

function control(action, nodes, act, clicks) {
  const id = `action-${action.name}`;
  if (action.choices.length > 0) {
    const last = clicks.findLast((click) => click.action === action.name && click.nodes.join() === nodes.join());
    const onchange = async ({ target }) => {
      await act(action.name, nodes, target.value);
      target.value = last?.value ?? action.choices[0]; // This element is still shown only if the change failed.
    };
    return el("label", { class: "hint" }, `${action.label} `,
      el("select", { id, onchange },
        action.choices.map((choice) => el("option", { selected: choice === last?.value }, choice))));
  }
  if (!action.takes_text) return button(id, action.label, () => act(action.name, nodes));
  const onsubmit = async (event) => {
    event.preventDefault();
    const typed = valueInput.value;
    valueInput.value = "";
    isSent = true;
    const isAccepted = await act(action.name, nodes, typed.trim() || valueInput.placeholder);
    if (!isAccepted) valueInput.value ||= typed;
  };
  return el("form", { onsubmit }, valueInput, button(id, action.label));
}

export function canCut(actions) {
  return actions.some((action) => action.name === "cut");
}

/** The text of a node's button. A switch also says what is in force. */
export function labelOf({ label, fact }, node) {
  const value = node?.facts.find(([name]) => name === fact)?.[1];
  return value ? `${label}: ${value}` : label;
}

export function nodeActions(actions, node, frame, clicks, act) {
  const offered = actions.filter(({ when, only }) =>
    when.includes(node.status) && (only.length === 0 || only.includes(node.name)));
  const side = frame.cut.includes(node.name) ? frame.cut.filter((name) => name !== node.name) : [...frame.cut, node.name];
  const onclick = () => side.length % frame.nodes.length === 0 ? act("heal") : act("cut", side);
  return [
    offered.map((action) => control({ ...action, label: labelOf(action, node) }, [node.name], act, clicks)),
    canCut(actions) && frame.nodes.length > 1
      && button("action-cut", frame.cut.length > 0 ? "Change sides" : "Cut off", onclick),
  ];
}

export function systemActions(actions, frame, clicks, act) {
  return actions
    .filter(({ name, when }) => when.length === 0 && name !== "cut" && (name !== "heal" || frame.cut.length > 0))
    .map((action) => control(action, [], act, clicks));
}
