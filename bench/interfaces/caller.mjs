// Usage: node caller.mjs CLIENT_DIRECTORY URLS [CA CERT KEY]
// Carries out the loads on standard input, as load.go does.
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

const [directory, urls, ca, cert, key] = process.argv.slice(2);
const { Client, TLSFiles } = await import(pathToFileURL(`${directory}/raftlock.mjs`).href);
const locks = new Client(urls.split(","), ca ? new TLSFiles({ ca, cert, key }) : {});

/**
 * @param {string} name
 * @param {number} end
 */
async function call(name, end) {
  const took = [];
  do {
    const begun = performance.now();
    await locks.withLock(name, {}, async () => {});
    took.push((performance.now() - begun) / 1e3);
  } while (performance.now() < end);
  return took;
}

/** @param {{Callers: number, Seconds: number, Contended: boolean}} load */
async function offer({ Callers, Seconds, Contended }) {
  const [before, end] = [process.cpuUsage(), performance.now() + Seconds * 1e3];
  const callers = Array.from({ length: Callers }, (_, i) => call(Contended ? "contended" : `free/${i}`, end));
  const took = (await Promise.all(callers)).flat();
  const { user, system } = process.cpuUsage(before);
  return { Locks: took.length, Median: took.sort((a, b) => a - b)[took.length >> 1], CPU: (user + system) / 1e6 };
}

for await (const line of createInterface(process.stdin)) console.log(JSON.stringify(await offer(JSON.parse(line))));
