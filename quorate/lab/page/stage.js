// The picture: nodes, their timers, messages on their way, and the cut.

import { fill, svg } from "./base.js";
import { arrow, between, border, distance, lane, segment, sideOf } from "./geometry.js";
import { placeLabels } from "./labels.js";
import { update } from "./regions.js";

const [WIDTH, HEIGHT, RADIUS] = [520, 440, 28];
const MOST_LABELS = 10;
const MOST_MESSAGES = 80;
const SHORTEST_CUT = 80;
const LONGEST_LABEL = 24;
const CROWN = "M-9 -11l-2 -10l6 4l5 -7l5 7l6 -4l-2 10z";

const ruler = document.createElement("canvas").getContext("2d");

export function roleOf(node) {
  return { down: "down", paused: `frozen ${node.role}` }[node.status] ?? node.role;
}

/** An SVG group that works as a button. */
export function svgButton(attributes, onclick, ...children) {
  const onkeydown = (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    onclick();
  };
  return svg("g", { ...attributes, role: "button", tabindex: 0, onclick, onkeydown }, children);
}

/** The nodes of the ring in an order that keeps each side of a cut together. */
function ringOf(nodes, cut) {
  const ring = nodes.filter((node) => !node.at);
  const isAcross = (node) => cut.includes(node.name) !== cut.includes(ring[0].name);
  const crossings = ring.filter((node, index) => isAcross(node) !== isAcross(ring.at(index - 1))).length;
  return crossings <= 2 ? ring : ring.toSorted((a, b) => isAcross(a) - isAcross(b));
}

function placesOf({ nodes, cut }) {
  const ring = ringOf(nodes, cut);
  return new Map(nodes.map((node) => {
    if (node.at) return [node.name, { x: 55 + node.at[0] * (WIDTH - 110), y: 42 + node.at[1] * (HEIGHT - 116) }];
    const angle = 2 * Math.PI * ring.indexOf(node) / ring.length;
    const middle = { 1: 360, 3: 236, 5: 216 }[ring.length] ?? 204;
    return [node.name, { x: WIDTH / 2 + 190 * Math.sin(angle), y: middle - 164 * Math.cos(angle) }];
  }));
}

function shortened(text) {
  const letters = [...text];
  return letters.length > LONGEST_LABEL ? `${letters.slice(0, LONGEST_LABEL - 1).join("")}…` : text;
}

function messageDot({ kind, from, at, dropped }) {
  return svg("g", { class: `message ${kind}` },
    svg("path", { class: "trail", d: segment(from, at) }),
    svg("g", { transform: `translate(${at.x} ${at.y})` },
      dropped ? svg("path", { class: "dropped", d: "M-6 -6L6 6M-6 6L6 -6" }) : svg("circle", { r: 4 })));
}

function messageLabel({ kind, text }, { x, y, width, height }) {
  return svg("g", { class: `message ${kind}` },
    svg("rect", { x: x - width / 2, y: y - height / 2, width, height, rx: height / 2 }),
    svg("text", { x, y }, text));
}

export class Stage {
  #links = svg("g");
  #messages = svg("g", { class: "messages", "aria-hidden": "true" });
  #labels = svg("g", { class: "labels", "aria-hidden": "true" });
  #nodes = svg("g");
  #knife = svg("path", { class: "cut" });
  #names = "";
  #obstacles = null;

  constructor(root, { onSelect, onCut }) {
    Object.assign(this, { root, onSelect, onCut });
    fill(root, this.#links, this.#messages, this.#nodes, this.#labels, this.#knife);
    root.addEventListener("pointerdown", (event) => this.#drawCut(event));
  }

  showFrame(frame, selected) {
    this.frame = frame;
    this.places = placesOf(frame);
    this.#obstacles = null;
    const names = [...this.places.keys()];
    if (this.#names !== names.join()) {
      this.#names = names.join();
      fill(this.#nodes, names.map((name) => this.#newNode(name)));
    }
    frame.nodes.forEach((node, index) => this.#updateNode(this.#nodes.children[index], node, selected));
    const sides = [true, false].map((side) =>
      names.filter((name) => frame.cut.includes(name) === side).map((name) => this.places.get(name)));
    const links = (frame.links ?? names.flatMap((a, index) => names.slice(0, index).map((b) => [a, b])))
      .filter(([a, b]) => frame.cut.includes(a) === frame.cut.includes(b))
      .map(([a, b]) => segment(this.places.get(a), this.places.get(b)));
    fill(this.#links,
      frame.headings.map((text, index, { length }) =>
        svg("text", { class: "heading", x: WIDTH * (index + 0.5) / length, y: 24 }, text)),
      svg("path", { class: "link", d: links.join("") }),
      frame.cut.length > 0 && ["gap", "cut"].map((name) => svg("path", { class: name, d: border(...sides) })),
      frame.arrows.map((ends) => svg("path", { class: "relation", d: arrow(...this.#lane(...ends, 0)) })));
  }

  showTime(time, messages) {
    this.frame.nodes.forEach(({ timer }, index) => {
      const left = timer ? Math.max((timer[1] - time) / (timer[1] - timer[0] || 1), 0) : 0;
      this.#nodes.children[index].querySelector(".timer").setAttribute("stroke-dasharray", `${left} 1`);
    });
    const shown = messages.slice(0, MOST_MESSAGES)
      .filter(({ source, target }) => source !== target && this.places.has(source) && this.places.has(target));
    const flights = shown.map((one) => this.#flight(one, time));
    fill(this.#messages, flights.map(messageDot));
    fill(this.#labels, this.#placedLabels(flights.filter((one) => one.kind !== "heartbeat" && one.left && !one.dropped)));
  }

  /** Where a message is at this time. */
  #flight(message, time) {
    const [from, to] = this.#lane(message.source, message.target, 6);
    const part = (time - message.sent_ms) / (message.arrives_ms - message.sent_ms);
    const dropped = message.lost && part > 0.5;
    return { ...message, from, to, left: part > 0, dropped, at: between(from, to, dropped ? 0.5 : part) };
  }

  /** Where room is short, each different text gets a label before any gets a second one. */
  #placedLabels(flights) {
    if (flights.length === 0) return [];
    const { fontWeight, fontSize, fontFamily } = getComputedStyle(this.#labels);
    ruler.font = `${fontWeight} ${fontSize} ${fontFamily}`;
    const repeats = (one) => flights.find((other) => other.label === one.label) !== one;
    const labels = flights.toSorted((a, b) => repeats(a) - repeats(b)).slice(0, MOST_LABELS).map((one) => {
      const text = shortened(one.label);
      return { ...one, text, width: ruler.measureText(text).width + 14, height: parseFloat(fontSize) + 8 };
    });
    this.#obstacles ??= this.#measureObstacles();
    return placeLabels(labels, this.#obstacles, { width: WIDTH, height: HEIGHT })
      .map((box, index) => box && messageLabel(labels[index], box));
  }

  /** The boxes of the nodes, of the texts below them, and of the headings. */
  #measureObstacles() {
    const boxesOf = (parent, selector, origin) => [...parent.querySelectorAll(selector)].map((element) => {
      const { x, y, width, height } = element.getBBox();
      return { x: origin.x + x + width / 2, y: origin.y + y + height / 2, width, height };
    });
    return [
      ...[...this.#nodes.children].flatMap((node) => boxesOf(node, ".halo, .role, .badge", this.places.get(node.dataset.node))),
      ...boxesOf(this.#links, ".heading", { x: 0, y: 0 }),
    ].filter((box) => box.width > 0);
  }

  #lane(source, target, offset) {
    return lane(this.places.get(source), this.places.get(target), RADIUS + 10, offset);
  }

  // The elements of a node stay in place while it changes, so that it keeps the focus and a click in progress.
  #newNode(name) {
    return svgButton({ "data-node": name }, () => this.onSelect(name),
      svg("circle", { class: "halo", r: RADIUS + 10 }),
      svg("circle", { class: "timer", r: RADIUS + 5, pathLength: 1, transform: "rotate(-90)" }),
      svg("rect", { class: "body", x: -RADIUS, y: -RADIUS, width: 2 * RADIUS, height: 2 * RADIUS }),
      svg("path", { class: "crown", d: CROWN }),
      svg("text", { class: name.length > 4 ? "name long" : "name", y: 6 }, name),
      svg("text", { class: "role", y: RADIUS + 23 }),
      svg("text", { class: "badge", y: RADIUS + 39 }));
  }

  #updateNode(element, node, selected) {
    const { x, y } = this.places.get(node.name);
    element.style.translate = `${x}px ${y}px`;
    element.setAttribute("class", `node ${node.look} ${node.status}`);
    element.setAttribute("aria-label", `${node.name}, ${roleOf(node)}, ${node.badge}`);
    element.setAttribute("aria-pressed", node.name === selected);
    element.querySelector(".body").setAttribute("rx", ["client", "observer"].includes(node.look) ? 12 : RADIUS);
    update(element.querySelector(".role"), [roleOf(node)], () => roleOf(node));
    update(element.querySelector(".badge"), [node.badge], () => node.badge);
  }

  #drawCut(down) {
    if (down.button !== 0 || down.target.closest(".node") || !this.root.classList.contains("cuttable")) return;
    const pointOf = (event) =>
      new DOMPoint(event.clientX, event.clientY).matrixTransform(this.root.getScreenCTM().inverse());
    const start = pointOf(down);
    this.root.setPointerCapture(down.pointerId);
    this.root.onpointermove = (event) => this.#knife.setAttribute("d", segment(start, pointOf(event)));
    this.root.onpointerup = this.root.onpointercancel = (event) => {
      this.root.onpointermove = this.root.onpointerup = this.root.onpointercancel = null;
      this.#knife.removeAttribute("d");
      const end = pointOf(event);
      if (event.type === "pointercancel" || distance(start, end) < SHORTEST_CUT) return;
      this.onCut([...this.places].filter(([, place]) => sideOf(start, end, place) > 0).map(([name]) => name));
    };
  }
}
