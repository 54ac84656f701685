// A broker's log directories, and its largest topics and partitions.

import { el } from "./base.js";
import { card, code, empty, hint, number, pill, sortedAs, table, topicLink } from "./parts.js";
import { dateTime } from "./time.js";

const LARGEST_FIRST = { whole: true, initial: "-size" };

/** `disks` is null if there are none to show: in the past, in files, and for a lightweight broker. */
export function diskCards(disks) {
  if (!disks) return null;
  const { time, directories, why_incomplete, topics, partitions } = disks;
  if (!directories.length) return card("Log directories", null, empty(`They are unknown: ${why_incomplete}`));
  const size = (row) => sortedAs(row.bytes, row.size);
  return [
    card("Log directories", el("span", { class: "hint" }, `read at ${dateTime(time)}`),
      el("div", { id: "disks" }, directories.map(directoryRow)),
      hint("The figures are those of each directory's whole volume, including other files. ",
        why_incomplete && `The sizes below lack replicas of this broker: ${why_incomplete}.`)),
    topics.length > 0 && el("div", { class: "two" },
      card("Largest topics", null, table(
        topics.map((row) => ({ topic: topicLink(row.topic), replicas: number(row.replicas), size: size(row) })),
        { name: "topics", ...LARGEST_FIRST })),
      card("Largest partitions", null, table(
        partitions.map((row) => ({ topic: topicLink(row.topic), partition: `${row.partition}`, size: size(row) })),
        { name: "sizes", ...LARGEST_FIRST }))),
  ];
}

function directoryRow({ path, offline, cordoned, space }) {
  const figures = space ? `${Math.round(100 * space.fill)} % · ${space.used} used · ${space.free} free` : "size unknown";
  return el("div", { class: `disk ${space?.is_high ? "warn" : ""}` },
    el("div", { class: "row" }, code(path),
      el("span", { class: "pills spread" }, offline && pill("offline", "bad"), cordoned && pill("cordoned", "warn"),
        space?.is_high && pill("nearly full", "warn")),
      el("span", {}, figures)),
    space && el("progress", { value: `${space.fill}`, "aria-label": `Used space of ${path}` }));
}
