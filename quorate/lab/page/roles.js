// The diagram of roles. Its arrows are the rows of a transition table.

import { el, fill, svg } from "./base.js";
import { arrow, lane } from "./geometry.js";
import { svgButton } from "./stage.js";

const RADIUS = 38;

export class RoleDiagram {
  constructor(root, reasons, transitions) {
    Object.assign(this, { root, reasons, transitions });
    this.roles = [...new Set(transitions.flatMap(([from, , to]) => [from, to]))];
    this.arrows = svg("g");
    this.buttons = this.roles.map((role) => {
      const { x, y } = this.#place(role);
      return svgButton({ transform: `translate(${x} ${y})` }, () => this.#explain(role),
        svg("circle", { r: RADIUS }), svg("text", {}, role), svg("text", { class: "members", y: 15 }));
    });
    fill(root, this.arrows, this.buttons);
    this.#explain(this.roles[0]);
  }

  showFrame(frame) {
    this.roles.forEach((role, index) => {
      const names = frame.nodes.filter((node) => node.role === role).map((node) => node.name);
      this.buttons[index].classList.toggle("occupied", names.length > 0);
      this.buttons[index].lastChild.textContent = names.length > 3 ? `${names.length} nodes` : names.join(" ");
    });
  }

  #place(role) {
    const angle = 2 * Math.PI * this.roles.indexOf(role) / this.roles.length;
    return { x: 230 - 188 * Math.cos(angle), y: 125 - 96 * Math.sin(angle) };
  }

  #explain(role) {
    this.buttons.forEach((button, index) => button.setAttribute("aria-pressed", this.roles[index] === role));
    fill(this.arrows, this.transitions.filter(([from, , to]) => from !== to).map(([from, , to]) => svg("path", {
      class: from === role && "chosen",
      d: arrow(...lane(this.#place(from), this.#place(to), RADIUS + 3, 5)),
    })));
    fill(this.reasons, this.transitions.filter(([from]) => from === role)
      .map(([from, why, to]) => el("li", {}, el("b", {}, `${from} → ${to}`), `: ${why}`)));
  }
}
