// Config and quota values in readable units. A key's name tells its unit.

const TIMES = [["day", 86_400_000], ["hour", 3_600_000], ["minute", 60_000], ["second", 1000]];
const SIZES = ["PiB", "TiB", "GiB", "MiB", "KiB"].map((name, index) => [name, 1024 ** (5 - index)]);
const MS_PER_UNIT = new Map([["ms", 1], ["seconds", 1000], ["minutes", 60_000], ["hours", 3_600_000]]);
const RATE = /(bytes\.per\.second|throttled\.rate|byte_rate)$/;

/** Such as "7 days" or "about 1.5 GiB". It is empty if the value needs no explanation. */
export function readable(key, text) {
  if (!/^-?\d+(\.\d+)?(e\+?\d+)?$/i.test(text?.trim())) return "";
  const value = Number(text);
  const msPerUnit = MS_PER_UNIT.get(key.split(".").at(-1));
  const isSize = RATE.test(key) || /\.(bytes|buffer\.size)$/.test(key);
  if (value >= 2 ** 63 && (msPerUnit || isSize || key.endsWith(".messages"))) return "no limit";
  if (value === -1 && /^(log\.)?(local\.)?retention\./.test(key)) return "no limit";
  if (msPerUnit) return scaled(value * msPerUnit, TIMES, (count) => count === 1 ? "" : "s");
  return isSize ? scaled(value, SIZES, () => RATE.test(key) ? "/s" : "") : "";
}

export function withUnit(key, text) {
  const unit = readable(key, text);
  return unit ? `${text} (${unit})` : text;
}

function scaled(value, units, suffix) {
  const [name, size] = units.find(([, size]) => value >= size) ?? [];
  if (!name) return "";
  const count = Math.round(10 * value / size) / 10;
  return `${10 * value % size ? "about " : ""}${count.toLocaleString("en-US")} ${name}${suffix(count)}`;
}
