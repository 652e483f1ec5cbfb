// Shows the most contended locks and the recent events.

const oneMinute = 60_000;

const eventTitles = new Map([
  ["expiry", "Lock expired"],
  ["forced_release", "Forced release"],
  ["leader_change", "Leader change"],
  ["deadlock", "Deadlock"],
  ["instance_lost", "Instance lost"],
  ["release_at_restart", "Released at a restart"],
  ["takeover", "Takeover"],
]);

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
  });
  put($(".from", chart), `${minuteOfDay(bars[0].begins)} UTC`);
  put($(".peak", chart), `peak at ${minuteOfDay(bars[waits.indexOf(peak)].begins)} UTC: ${duration(peak)}`);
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
  put($(".holder", row), clientName(lock.longest_holder ?? ""));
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
  put($(".token", row), event.more ? `and ${number(event.more)} more of this holder` : token);
  put($(".holder", row), withCaller(event.holder ?? "–", event.caller));
  put($(".reason", row), event.reason);
}

/**
 * @param {LockHistory} history
 * @param {string} search that it was read with
 */
function showHistory(history, search) {
  const { contended = [], events = [], notes = [], matching_events = 0, events_note = "" } = history;
  list($("#notes"), "#line", notes, byPlace, put);
  const since = history.since && `since ${when(history.since)}`;
  const none = search.trim() ? "no contended lock matches " : "no wait has ended ";
  put($("#counted"), since ? `${contended.length ? "" : none}${since}, not counting standbys` : "");
  $("#contention table").hidden = contended.length === 0;
  list($("#contended"), "#contended-lock", contended, byPlace, (row, lock) => fillContention(row, lock, history));
  showSection("recent", events.length > 0 || events_note !== "");
  $("#recent table").hidden = events.length === 0;
  list($("#events"), "#event", events, byPlace, fillEvent);
  put($("#events-shown"), `${partOf(events.length, matching_events)} ${events_note}`.trim());
}
