// Shows the most contended locks and the recent events. Names reach the page through textContent only.
// It runs after page.js, and uses the functions that page.d.ts declares.

/**
 * @typedef {{name: string, waits: number, timed_out: number, cancelled: number, total_wait_seconds: number,
 *   longest_wait_seconds: number, longest_hold_seconds: number, longest_holder?: string,
 *   wait_seconds_by_minute: number[]}} Contention
 * @typedef {{time: string, kind: string, lock?: string, holder?: string, token?: string, reason: string,
 *   more?: number}} PastEvent
 * @typedef {{since?: string, until?: string, contended?: Contention[], events?: PastEvent[],
 *   matching_events?: number, notes?: string[]}} LockHistory
 */

const minuteOfDay = new Intl.DateTimeFormat([], { timeStyle: "short", hourCycle: "h23" });
const oneMinute = 60_000;

const eventTitles = new Map([
  ["expiry", "Lock expired"],
  ["forced_release", "Forced release"],
  ["leader_change", "Leader change"],
  ["deadlock", "Deadlock"],
]);

/** @param {number} seconds */
function duration(seconds) {
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  return seconds < 60 ? `${number(seconds)}s` : span(seconds);
}

/**
 * @param {HTMLElement} chart
 * @param {number[]} waits in seconds, one for each minute up to history.until
 * @param {LockHistory} history
 */
function fillChart(chart, waits, history) {
  const peak = Math.max(...waits);
  const last = Math.floor(Date.parse(history.until ?? "") / oneMinute) * oneMinute;
  const bars = waits.map((wait, i) => ({ wait, begins: last - (waits.length - 1 - i) * oneMinute }));
  list($(".bars", chart), "#minute", bars, byPlace, (bar, { wait, begins }) => {
    bar.style.height = wait ? `${Math.max(12, (100 * wait) / peak)}%` : "";
    bar.classList.toggle("waited", wait > 0);
    bar.classList.toggle("uncounted", begins + oneMinute <= Date.parse(history.since ?? ""));
    bar.title = `${minuteOfDay.format(begins)}: ${duration(wait)}`;
  });
  put($(".from", chart), minuteOfDay.format(bars[0].begins));
  put($(".peak", chart), `peak at ${minuteOfDay.format(bars[waits.indexOf(peak)].begins)}`);
}

/**
 * @param {HTMLElement} row
 * @param {Contention} lock
 * @param {LockHistory} history
 */
function fillContention(row, lock, history) {
  put($(".name", row), lock.name);
  put($(".total", row), duration(lock.total_wait_seconds));
  put($(".waits", row), `${number(lock.waits)} ${lock.waits === 1 ? "wait" : "waits"}`);
  put($(".longest", row), duration(lock.longest_wait_seconds));
  const failed = [
    lock.timed_out && `${number(lock.timed_out)} timed out`,
    lock.cancelled && `${number(lock.cancelled)} cancelled`,
  ];
  put($(".overdue", row), failed.filter(Boolean).join(", "));
  put($(".hold", row), lock.longest_holder ? duration(lock.longest_hold_seconds) : "–");
  putClient($(".holder", row), lock.longest_holder ?? "");
  fillChart($(".chart", row), lock.wait_seconds_by_minute, history);
}

/**
 * @param {HTMLElement} row
 * @param {PastEvent} event
 */
function fillEvent(row, event) {
  put($(".kind", row), eventTitles.get(event.kind) ?? event.kind);
  put($(".time", row), when(event.time));
  put($(".name", row), event.lock ?? "–");
  const token = event.token ? `token ${event.token}` : "";
  put($(".token", row), event.more ? `and ${number(event.more)} more of its group` : token);
  putClient($(".holder", row), event.holder ?? "–");
  put($(".reason", row), event.reason);
}

/** @type {Map<string, string>} */
let instanceNames = new Map();

/**
 * putClient shows a client by the name of its instance, if it has one.
 * @param {HTMLElement} element
 * @param {string} clientID
 */
function putClient(element, clientID) {
  put(element, instanceNames.get(clientID) ?? clientID);
  element.title = instanceNames.has(clientID) ? clientID : "";
}

/** @param {{history: LockHistory, instance_names?: Record<string, string>}} view */
// biome-ignore lint/correctness/noUnusedVariables: page.js calls it
function showHistory({ history, instance_names }) {
  const { contended = [], events = [], notes = [], matching_events = 0 } = history;
  instanceNames = new Map(Object.entries(instance_names ?? {}));
  list($("#notes"), "#finding", notes, byPlace, put);
  const since = history.since && `since ${timeOfDay.format(new Date(history.since))}`;
  put($("#counted"), since ? `${contended.length ? "" : "no wait has ended "}${since}, not counting standbys` : "");
  $("#contention table").hidden = contended.length === 0;
  list($("#contended"), "#contended-lock", contended, byPlace, (row, lock) => fillContention(row, lock, history));
  $("#recent").hidden = events.length === 0;
  list($("#events"), "#event", events, byPlace, fillEvent);
  const shown = `${events.length} of ${number(matching_events)}. Search to find others.`;
  put($("#events-shown"), matching_events > events.length ? shown : "");
}
