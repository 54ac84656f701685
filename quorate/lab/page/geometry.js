// Points are {x, y}.

export function between(a, b, part) {
  return { x: a.x + (b.x - a.x) * part, y: a.y + (b.y - a.y) * part };
}

export function distance(a, b) {
  return Math.hypot(b.x - a.x, b.y - a.y);
}

/** Positive on one side of the line from a to b, negative on the other. */
export function sideOf(a, b, point) {
  return (b.x - a.x) * (point.y - a.y) - (b.y - a.y) * (point.x - a.x);
}

/** The way from a to b, shortened at both ends and moved sideways, so that the way back does not cover it. */
export function lane(a, b, margin, offset) {
  const length = distance(a, b) || 1;
  const [dx, dy] = [(b.x - a.x) / length, (b.y - a.y) / length];
  return [
    { x: a.x + dx * margin - dy * offset, y: a.y + dy * margin + dx * offset },
    { x: b.x - dx * margin - dy * offset, y: b.y - dy * margin + dx * offset },
  ];
}

export function segment(a, b) {
  return `M${a.x} ${a.y}L${b.x} ${b.y}`;
}

export function arrow(a, b) {
  const barbs = [-4, 4].map((offset) => segment(lane(a, b, 8, offset)[1], b));
  return segment(a, b) + barbs.join("");
}

/** The path that separates two sets of points: the edges between their Voronoi cells. */
export function border(inside, outside) {
  const all = [...inside, ...outside];
  return inside.flatMap((a) => outside.map((b) => {
    let [from, to] = [-1000, 1000].map((offset) => between(...lane(a, b, 0, offset), 0.5));
    for (const other of all.filter((point) => point !== a && point !== b)) {
      const [atFrom, atTo] = [from, to].map((end) => distance(end, other) ** 2 - distance(end, a) ** 2);
      if (atFrom < 0 && atTo < 0) return "";
      if (atFrom < 0) from = between(from, to, atFrom / (atFrom - atTo));
      if (atTo < 0) to = between(from, to, atFrom / (atFrom - atTo));
    }
    return segment(from, to);
  })).join("");
}
