// Shows the held locks, and releases one.

/**
 * release names the token that the operator saw, so it never ends a newer grant.
 * @param {HeldLock} lock
 */
async function release(lock) {
  const question = `Take "${lock.name}" away from ${lock.holder}? It may still be working.`;
  const reason = prompt(`${escaped(question)}\n\nReason, for the log:`);
  if (reason === null) return;
  try {
    const body = new URLSearchParams({ lock: lock.name, holder: lock.holder, token: lock.token, reason });
    const answer = await fetch(location.pathname, { method: "POST", body });
    put($("#outcome"), await answer.text());
  } catch {
    put($("#outcome"), `The member did not answer. "${lock.name}" may or may not be released.`);
  }
  $("#outcome").scrollIntoView({ block: "center" });
}

/**
 * fillMore counts the clients that a row leaves out. It links to the search that names them.
 * @param {HTMLElement} link
 * @param {HeldLock} lock
 * @param {number} more
 */
function fillMore(link, lock, more) {
  link.hidden = more <= 0;
  put(link, `and ${number(more)} more${lock.in_full ? ": see raftlock get --waiters" : ""}`);
  if (lock.in_full) link.removeAttribute("href");
  else link.setAttribute("href", `?${new URLSearchParams({ search: lock.name })}#${rowID("lock", lock.name)}`);
}

/**
 * @param {HTMLElement} row
 * @param {HeldLock} lock
 */
function fillLock(row, lock) {
  const { queue = [], other_holders: others = [], metadata = {} } = lock;
  row.id = rowID("lock", lock.name);
  row.classList.toggle("stuck", Boolean(lock.stuck));
  row.classList.toggle("standbys", Boolean(lock.lead));
  put($(".name", row), lock.name);
  put($(".token", row), `token ${lock.token}`);
  put($(".pinned", row), lock.outside_search ? "Not a match, but a warning names it" : "");
  put($(".holder", row), clientName(lock.holder));
  const facts = [
    lock.in_full && clientName(lock.holder) !== lock.holder && `client ID ${lock.holder}`,
    lock.caller,
    lock.process,
    ...Object.entries(metadata).map(([key, value]) => `${key}=${value}`),
  ];
  put($(".caller", row), facts.filter(Boolean).join("\n"));
  list($(".others", row), "#line", others.map(clientName), byPlace, put);
  fillMore($(".more-holders", row), lock, lock.holders - 1 - others.length);
  put($(".held", row), span(lock.held_seconds) + (lock.stuck ? ", stuck" : ""));
  put($(".since", row), `since ${when(lock.since)}`);
  put($(".left", row), span(Math.ceil(lock.left_seconds)));
  list($(".queue", row), "#waiter", queue, byPlace, (chip, waiter) => {
    put($(".client", chip), withCaller(waiter.client, waiter.caller));
    put($(".waited", chip), span(waiter.waited_seconds) + (waiter.priority ? `, priority ${waiter.priority}` : ""));
  });
  fillMore($(".more-waiters", row), lock, lock.waiters - queue.length);
  // Callers may still wait in their own process, as those of a mutex.Set do.
  put($(".no-queue", row), lock.waiters || lock.gave_up ? "" : "–");
  const callers = [...new Set(lock.last_gave_up?.map(clientName))].join(", ");
  const lastCallers = callers && `, last ${callers}`;
  put($(".overdue", row), lock.gave_up ? `${number(lock.gave_up)} timed out or gave up${lastCallers}` : "");
  const button = $("button", row);
  button.hidden = document.body.dataset.release !== "true";
  button.setAttribute("aria-label", `Release ${lock.name}`);
  button.onclick = () => release(lock);
}

// A browser looks for the row of a link only while it loads the page, when there are no rows yet.
let linkedRow = location.hash.startsWith("#lock-") ? location.hash.slice(1) : "";

function showLinkedRow() {
  const row = document.getElementById(linkedRow);
  linkedRow = "";
  if (row) requestAnimationFrame(() => row.scrollIntoView());
}

/**
 * @param {Table} table
 * @param {string} search that it was read with
 */
function showLocks(table, search) {
  list($("#locks"), "#lock", table.locks, byName, fillLock);
  if (table.read_at) showLinkedRow();
  const found = table.locks.filter((lock) => !lock.outside_search).length;
  put($("#shown"), table.read_at ? partOf(found, table.matching) || `${number(table.matching)} held` : "");
  put($("#search-note"), table.search_note ?? "");
  $("#empty").hidden = found > 0;
  const none = search.trim() ? "No held lock matches the search." : "No lock is held.";
  put($("#empty"), table.read_at ? none : "The locks cannot be listed now.");
}
