// Usage: node counter.mjs COUNTER_URL SECONDS MEMBER_URL...
// Increments a fenced counter again and again. Each increment takes SECONDS.
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "./raftlock.mjs";

const [counter, seconds, ...members] = process.argv.slice(2);
const locks = new Client(members);

/**
 * @param {string} method
 * @param {bigint} token
 */
async function store(method, token, value = 0) {
  const headers = { "Fencing-Token": `${token}`, "User-Agent": "node" };
  const response = await fetch(`${counter}?value=${value}`, { method, headers });
  if (!response.ok) throw new Error(await response.text());
  return Number(await response.text());
}

async function increment() {
  await locks.withLock("counter", { ttlMs: 3000 }, async ({ token, signal }) => {
    const value = await store("GET", token);
    await sleep(Number(seconds) * 1000, null, { signal }); // the work ends early if the lock is lost
    await store("PUT", token, value + 1);
  });
}

for (;;) {
  await increment().catch((error) => console.log(String(error.cause ?? error)));
}
