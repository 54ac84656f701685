// A recorded run, as lab/replay.py sends it, and what it holds at any moment.

const FLIGHT_MS = 650;
const ROUTINE_FLIGHT_MS = 150;

/** How many of the sorted items are at or before a time. */
export function countUntil(items, time, timeOf = (item) => item.at_ms) {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (timeOf(items[middle]) <= time) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function seconds(ms) {
  return `${(ms / 1000).toFixed(3)} s`;
}

export class Recording {
  constructor(data) {
    Object.assign(this, data);
    const logs = data.logs.map((log) => log?.map((index) => data.entries[index]));
    const nodes = data.nodes.map((node) => ({ ...node, log: logs[node.log] }));
    this.frames = data.frames.map((frame) => ({
      ...frame,
      nodes: frame.nodes.map((index) => nodes[index]),
      tables: frame.tables.map((index) => data.tables[index]),
    }));
    this.captions = data.captions.filter((caption) => caption.at_ms >= data.begin_ms);
    this.longestFlight = data.messages.reduce((most, one) => Math.max(most, one.arrives_ms - one.sent_ms), 0);
    this.moments = [...new Set([
      ...[...data.frames, ...data.lines, ...data.captions].map((one) => one.at_ms),
      ...data.messages.flatMap((one) => [one.sent_ms, one.arrives_ms]),
    ])].sort((a, b) => a - b);
  }

  frameAt(time) {
    return this.frames[Math.max(countUntil(this.frames, time) - 1, 0)];
  }

  messagesAt(time) {
    const sentUntil = (ms) => countUntil(this.messages, ms, (one) => one.sent_ms);
    return this.messages.slice(sentUntil(time - this.longestFlight), sentUntil(time))
      .filter((one) => one.arrives_ms > time);
  }

  momentAfter(time) {
    return this.moments[countUntil(this.moments, time, Number)] ?? this.end_ms;
  }

  momentBefore(time) {
    return this.moments[countUntil(this.moments, Math.ceil(time) - 1, Number) - 1] ?? 0;
  }

  /** Simulated time for each unit of real time: slow enough for the eye to follow every message. */
  paceAt(time, fastest) {
    return this.messagesAt(time).reduce((pace, one) => {
      const shownMs = one.kind === "heartbeat" || one.lost ? ROUTINE_FLIGHT_MS : FLIGHT_MS;
      return Math.min(pace, Math.max(one.arrives_ms - one.sent_ms, 10) / shownMs);
    }, fastest);
  }
}
