// Times in the reader's zone, and moments: an offset ("120"), a step inside a batch ("s120"),
// the state before the step that begins at an offset ("b120"), or a time ("t" and milliseconds).

export const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

export function dateTime(ms) {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return local.toJSON()?.slice(0, 19).replace("T", " ") ?? "";
}

export function duration(ms) {
  if (ms === null) return "";
  if (ms < 1000) return `${ms} ms`;
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

export function momentText(moment) {
  if (moment.startsWith("b")) return String(Math.max(0, moment.slice(1) - 1));
  return moment.startsWith("t") ? dateTime(Number(moment.slice(1))) : moment.replace(/^s/, "");
}

/** The moment that a person typed, or null. A time without a day is on the last day of the log. */
export function parseMoment(typed, logEndMs) {
  const text = typed.trim().toLowerCase();
  if (text === "" || text === "now") return "";
  if (/^\d[\d,]*$/.test(text)) return text.replaceAll(",", "");
  const [isoDay] = text.match(/^\d{4}-\d\d-\d\d/) ?? [];
  if (isoDay && !new Date(isoDay).toJSON()?.startsWith(isoDay)) return null; // Date reads 31 February as 3 March.
  if (/^\d{4}-.*:.*(z|[+-]\d\d:?\d\d)$/.test(text)) return timeMoment(Date.parse(text.toUpperCase()));
  const found = text.match(
    /^(today|yesterday|\d{4}-\d\d-\d\d)?(?:t|\s+at)?\s*(?:(\d\d?)(?::([0-5]\d))?(?::([0-5]\d))?\s*(am|pm)?)?$/);
  if (!found) return null;
  const [, day, hours = 0, minutes = 0, seconds = 0, half] = found;
  if (hours > 23) return null;
  const date = new Date(day?.includes("-") ? `${day}T00:00` : day ? Date.now() : logEndMs);
  if (day === "yesterday") date.setDate(date.getDate() - 1);
  const hour = half ? hours % 12 + (half === "pm" ? 12 : 0) : Number(hours);
  const ms = date.setHours(hour, minutes, seconds, 0);
  const isSkipped = date.getHours() !== hour || date.getMinutes() !== Number(minutes);
  return isSkipped || isRepeated(ms) ? null : timeMoment(ms);
}

/** Whether the clocks go back over this local time, as at the end of summer time. `Date` silently picks the first. */
function isRepeated(ms) {
  const shiftMs = (new Date(ms + 86_400_000).getTimezoneOffset() - new Date(ms).getTimezoneOffset()) * 60_000;
  return shiftMs > 0 && dateTime(ms + shiftMs) === dateTime(ms);
}

function timeMoment(ms) {
  return Number.isNaN(ms) ? null : `t${ms}`;
}
