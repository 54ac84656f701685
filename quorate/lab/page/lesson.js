// The menu and the column with the lesson's texts.

import { el, fill } from "./base.js";
import { byId, setText, update } from "./regions.js";

export function showMenu(lessons, current, addressOf) {
  const menu = byId("menu");
  update(menu, [current], () => lessons.map((lesson) => el("a", {
    href: addressOf(lesson), title: lesson.question, "aria-current": lesson === current && "page",
  }, lesson.title)));
  menu.scrollLeft = (menu.querySelector("[aria-current]")?.offsetLeft ?? 0) - 40;
}

export function command(lesson, state) {
  return el("code", {}, `${lesson.command} --open ${lesson.name}/${state.step}`);
}

/** `onOption` is null on an exported page, where the run cannot be changed. */
export function showLesson(lesson, state, onOption) {
  const step = lesson.steps[state.step - 1];
  const task = (text) => text && [!onOption && ["To try this, first start ", command(lesson, state), ". "], text];
  const paragraphs = [...step.text.split("\n\n"), task(step.task)].filter(Boolean);
  document.title = `${lesson.title} · Quorate lab`;
  setText("question", lesson.question);
  update(byId("steps"), [step], () => lesson.steps.map((one, index) =>
    el("a", { href: `#${lesson.name}/${index + 1}`, "aria-current": one === step && "step", "aria-label": one.title },
      el("i", {}, index + 1), el("span", {}, one.title))));
  fill(byId("text"), paragraphs.map((paragraph) => el("p", {}, paragraph)));
  update(byId("sliders"), [{}], () => step.sliders.map((one) => slider(one, state.options[one.name], onOption)));
  const ending = [["The answer", lesson.answer], ["Try it", task(lesson.challenge)]].filter(([, text]) => text);
  fill(byId("ending"), step === lesson.steps.at(-1)
    && ending.map(([title, text]) => el("div", { class: "card" }, el("h2", {}, title), el("p", {}, text))));
  byId("glossary").hidden = lesson.words.length === 0;
  fill(byId("words"), lesson.words.map(([word, meaning]) => [el("dt", {}, word), el("dd", {}, meaning)]));
}

function slider({ name, label, values, names, unit }, value, onOption) {
  const textOf = (index) => names[index] ?? `${values[index].toLocaleString("en")} ${unit}`;
  const index = values.indexOf(value);
  const shown = el("b", {}, textOf(index));
  return el("label", {}, label, shown, onOption && el("input", {
    id: `option-${name}`, type: "range", max: values.length - 1, value: index,
    "aria-valuetext": textOf(index),
    oninput: (event) => fill(shown, textOf(event.target.value)),
    onchange: (event) => onOption(name, values[event.target.value]),
  }));
}
