// Finds a free place for the label of each message. A box is {x, y, width, height} around its centre.

import { between, distance, lane } from "./geometry.js";

const GAP = 2;
const STEP = 5;
/** How many of its own heights a label may stand beside its lane. */
const ROWS = [0, 1, -1, 2, -2, 3, -3, 4, -4];
/** A label would rather wait on its lane than leave it. */
const SIDEWAYS_COST = 3;

function overlap(a, b) {
  return 2 * Math.abs(a.x - b.x) < a.width + b.width + 2 * GAP && 2 * Math.abs(a.y - b.y) < a.height + b.height + 2 * GAP;
}

/** The places along and beside a lane, those near the message first. */
function placesNear({ from, to, at, height }) {
  const count = Math.ceil(distance(from, to) / STEP) || 1;
  const along = [at, ...Array.from({ length: count + 1 }, (_, index) => between(from, to, index / count))];
  return ROWS.flatMap((row) => {
    const offset = row * (height + GAP);
    const [shifted] = lane(from, to, 0, offset);
    return along.map((point) => ({
      x: point.x + shifted.x - from.x,
      y: point.y + shifted.y - from.y,
      cost: distance(point, at) + SIDEWAYS_COST * Math.abs(offset),
    }));
  }).sort((a, b) => a.cost - b.cost);
}

/**
 * A box for each label {from, to, at, width, height}, or undefined if there is no room. No box covers an obstacle or
 * another box, or leaves the picture. Earlier labels choose first.
 */
export function placeLabels(labels, obstacles, picture) {
  const taken = [...obstacles];
  return labels.map((label) => {
    const { width, height } = label;
    const within = (value, size, limit) => Math.min(Math.max(value, size / 2), limit - size / 2);
    const boxAt = ({ x, y }) => ({ x: within(x, width, picture.width), y: within(y, height, picture.height), width, height });
    const isFree = (place) => {
      const box = boxAt(place);
      return !taken.some((other) => overlap(box, other));
    };
    const place = isFree(label.at) ? label.at : placesNear(label).find(isFree);
    const box = place && boxAt(place);
    if (box) taken.push(box);
    return box;
  });
}
