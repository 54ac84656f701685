// The dialog of a change: fill in the form, see the command and its dry run, confirm.

import { el, errorBox, fill, post } from "./base.js";
import { configEditor, configList } from "./config_editor.js";
import { card, hint } from "./parts.js";

const ACTIONS = {
  create: {
    title: "Create topic",
    fields: { topic: "Name", partitions: "Partitions (optional)", "replication-factor": "Replicas (optional)" },
  },
  alter: { title: "Add partitions", fields: { partitions: "New number of partitions" } },
  config: { title: "Set config", fields: {} },
  brokerConfig: { title: "Set broker config", action: "config", fields: { broker: "Broker (empty for all)" } },
  delete: { title: "Delete topic", fields: {} },
  elect: { title: "Elect leader", fields: { "election-type": "Election" } },
  reassign: {
    title: "Reassign",
    fields: { replicas: "Brokers, the preferred leader first", additional: "Also while other reassignments run" },
  },
  cancel: { title: "Cancel reassignment", fields: {} },
};

export function actionButton(name, given = {}, label = ACTIONS[name].title) {
  return el("button", { onclick: () => openDialog({ action: name, ...ACTIONS[name] }, given) }, label);
}

function control(name, value) {
  if (name === "election-type") {
    return el("select", { name }, el("option", {}, "preferred"), el("option", {}, "unclean"));
  }
  return el("input", { name, value, type: name === "additional" ? "checkbox" : "text", autocomplete: "off" });
}

function keepOnPage(heading, result) {
  const kept = card(heading, el("button", { onclick: () => kept.remove() }, "Dismiss"), result);
  document.getElementById("changes").append(kept);
  kept.scrollIntoView({ block: "nearest" });
}

function openDialog({ action, title, fields }, given) {
  let previewed = null;
  let command = "";
  let isApplying = false;
  const result = el("div", { class: "stack", role: "status" });
  const submit = el("button", { class: "main" }, "Preview");
  const inputs = el("fieldset", { class: "stack", oninput: reset },
    Object.entries(fields).map(([name, label]) => el("label", {}, label, control(name, given[name]))));
  const configs = action === "create" ? configList(reset) : null;
  if (configs) inputs.append(configs.node);
  if (action === "config") inputs.append(configEditor(given, "Value (empty removes it)", inputs.elements.broker));
  const subject = [given.topic, given.partition].filter((part) => part !== undefined).join("-");
  const heading = subject ? `${title}: ${subject}` : title;
  const form = el("form", { class: "stack", onsubmit },
    el("h1", {}, heading), inputs, result,
    el("div", { class: "row" }, submit, el("button", { type: "button", onclick: () => dialog.close() }, "Close")));
  const dialog = el("dialog", { onclose }, form);

  /** Closing does not stop the command, so the page shows its progress and result instead. */
  function onclose() {
    if (isApplying) keepOnPage(heading, result);
    dialog.remove();
  }

  function reset() {
    previewed = null;
    submit.textContent = "Preview";
    fill(result);
  }

  async function preview(values) {
    const answer = await post("preview", values);
    const { output, warning, confirmation, digest } = answer;
    [previewed, command] = [{ ...values, digest }, answer.command];
    submit.textContent = "Apply";
    fill(result, el("pre", {}, command), el("b", { class: "lines" }, output),
      warning !== "" && el("div", { class: "card notice warn" }, warning),
      hint("This was a dry run."),
      confirmation !== "" && el("label", {}, `Type “${confirmation}” to confirm`, control("confirmation")));
  }

  async function apply(confirmation) {
    const askBeforeLeaving = (event) => event.preventDefault();
    submit.textContent = "Applying…";
    fill(result, el("pre", {}, command), el("b", {}, "Applying…"),
      hint("The command runs to its end. Its result stays on this page, also if the dialog is closed."));
    isApplying = true;
    addEventListener("beforeunload", askBeforeLeaving);
    try {
      const { output } = await post("apply", { ...previewed, confirmation });
      inputs.hidden = submit.hidden = true;
      fill(result, el("pre", { class: "done" }, output));
    } catch (error) {
      if (error.status === 0) error.details.why = "The connection ended, so the change may or may not have been made.";
      throw error;
    } finally {
      // A dialog reports its closing a moment later.
      isApplying = !dialog.open;
      removeEventListener("beforeunload", askBeforeLeaving);
    }
  }

  async function onsubmit(event) {
    event.preventDefault();
    const values = { action, ...given, ...Object.fromEntries(new FormData(form)), configs: configs?.values() };
    inputs.disabled = submit.disabled = true;
    try {
      await (previewed ? apply(values.confirmation) : preview(values));
    } catch (error) {
      reset();
      fill(result, errorBox(error));
    }
    inputs.disabled = submit.disabled = false;
  }

  document.body.append(dialog);
  dialog.showModal();
  if (given.key) inputs.elements.value.select();
}
