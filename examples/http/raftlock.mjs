// A raftlock client to copy into your project. It needs only Node.js 18 or later.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const ATTEMPT = 5_000; // until the next member is asked; a wait keeps its place
const OUTAGE = 10_000; // for how long an acquire is retried beyond its wait
const now = () => performance.now();

/**
 * A grant. Send token with each write. signal aborts when the lock is lost.
 * check throws then; call it after code that has blocked the event loop.
 * @typedef {{token: bigint, signal: AbortSignal, check: () => void}} Held
 */

export class LockError extends Error {
  /**
   * @param {string} detail
   * @param {number} status 409 for a held lock, 410 for a lost one, 0 without an answer
   */
  constructor(detail, status) {
    super(detail);
    this.status = status;
  }
}

export class Client {
  #urls;
  #tls;
  #member = 0;

  /**
   * @param {string[]} urls the members' API addresses
   * @param {import("node:tls").SecureContextOptions} tls ca, cert and key
   */
  constructor(urls, tls = {}) {
    this.#urls = urls.map((url) => url.replace(/\/$/, ""));
    this.#tls = tls;
  }

  /**
   * Holds a lock while work runs.
   * @template T
   * @param {string} lock
   * @param {{ttlMs?: number, waitMs?: number}} options
   * @param {(held: Held) => Promise<T>} work
   * @returns {Promise<T>}
   */
  async withLock(lock, { ttlMs = 30_000, waitMs = 60_000 }, work) {
    const ask = { lock, ttl: `${ttlMs}ms`, wait: `${waitMs}ms` };
    let { lease, token, deadline } = await this.#call("acquire", ask, now() + waitMs + OUTAGE, ATTEMPT);
    const ended = new AbortController();
    const { signal } = ended;
    const lose = () => ended.abort(new LockError("the lock is lost", 410));
    const check = () => {
      if (now() >= deadline) lose();
      signal.throwIfAborted();
    };
    const renew = async () => {
      for (;;) {
        await sleep((deadline - now()) / 3, null, { signal });
        const renewed = await this.#call("renew", { lease }, deadline, ttlMs / 5);
        check();
        deadline = renewed.deadline;
      }
    };
    try {
      // A retry may find an old grant.
      if (deadline - now() < ttlMs / 2) ({ deadline } = await this.#call("renew", { lease }, now() + ttlMs, ttlMs / 5));
      check();
      renew().catch(lose);
      const result = await work({ token: BigInt(token), signal, check });
      check();
      return result;
    } finally {
      lose();
      // If this fails, the TTL frees the lock.
      await this.#call("release", { lease }, now() + Math.min(ttlMs, OUTAGE), ttlMs / 5).catch(() => {});
    }
  }

  /**
   * Asks the members in turn.
   * @param {string} verb
   * @param {object} body
   * @param {number} until
   * @param {number} timeout of one attempt
   * @returns {Promise<{lease: string, token: string, deadline: number}>}
   */
  async #call(verb, body, until, timeout) {
    const key = randomUUID();
    let why = "no time was left";
    for (let member = this.#member, sent = now(); sent < until; sent = now()) {
      const limit = Math.min(timeout, ATTEMPT, until - sent);
      const { status, answer } = await this.#post(`${this.#urls[member]}/v1/${verb}`, body, key, limit);
      if (status === 200) {
        this.#member = member;
        return { ...answer, deadline: sent + answer.valid_for_ms };
      }
      why = answer.detail;
      if (status < 500 && (verb === "acquire" || ![421, 429].includes(status))) throw new LockError(why, status);
      member = (member + 1) % this.#urls.length;
      await sleep(Math.max(0, Math.min(50, until - now())));
    }
    throw new LockError(`${verb} got no answer: ${why}`, 0);
  }

  /**
   * @param {string} url
   * @param {object} body
   * @param {string} key
   * @param {number} timeout
   */
  async #post(url, body, key, timeout) {
    const request = (url.startsWith("https:") ? https : http).request(url, {
      ...this.#tls,
      method: "POST",
      headers: { "Content-Type": "application/json", "Idempotency-Key": key },
      signal: AbortSignal.timeout(Math.floor(timeout)),
    });
    request.on("error", () => {}); // a late error also fails the read of the body
    try {
      const [response] = await once(request.end(JSON.stringify(body)), "response");
      return { status: response.statusCode, answer: JSON.parse(await text(response)) };
    } catch (error) {
      return { status: 503, answer: { detail: String(error) } };
    }
  }
}
