// A raftlock client to copy into your project. It needs only Node.js 26.
import { randomUUID, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext } from "node:tls";

const ATTEMPT = 5_000; // until a request is sent again; a wait keeps its place
const PROBE = 2_000; // in which a member must show that it still serves
const OUTAGE = 10_000; // for how long an acquire is retried beyond its wait
const SILENT = 1_000; // in which a member must react at all, if there are others
const now = () => performance.now();

/**
 * A grant. Send token with each write. signal aborts when the lock is lost.
 * check throws then; call it after code that has blocked the event loop.
 * @typedef {{token: bigint, signal: AbortSignal, check: () => void}} Held
 */

/** @typedef {{lock?: string, wait?: string, lease?: string}} Body */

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

/** The names of PEM files, which are read again for each request. */
export class TLSFiles {
  #paths;
  /** @type {{ca?: string, cert?: string, key?: string}} */
  #loaded = {};
  #fault = "";

  /** @param {{ca: string, cert: string, key: string}} names */
  constructor({ ca, cert, key }) {
    this.#paths = [ca, cert, key].map((name) => resolve(name));
    this.#load();
  }

  /** Returns the last usable contents of the files. */
  options() {
    try {
      this.#load();
      this.#fault = "";
    } catch (error) {
      // This also happens while the files are being replaced.
      const fault = `cannot reload ${this.#paths[1]}, its key or its CA; keeping the old ones: ${error}`;
      if (fault !== this.#fault) process.emitWarning(fault);
      this.#fault = fault;
    }
    return this.#loaded;
  }

  #load() {
    const [ca, cert, key] = this.#paths.map((path) => readFileSync(path, "utf8"));
    if (ca === this.#loaded.ca && cert === this.#loaded.cert && key === this.#loaded.key) return;
    if (!cert || !key) throw new Error("the certificate or key file is empty");
    new X509Certificate(ca); // createSecureContext checks only cert and key
    createSecureContext({ cert, key });
    this.#loaded = { ca, cert, key };
  }
}

export class Client {
  #urls;
  #tls;
  #member = 0;

  /**
   * @param {string[]} urls the members' API addresses
   * @param {TLSFiles | import("node:tls").SecureContextOptions} tls the CA and your certificate
   */
  constructor(urls, tls = {}) {
    this.#urls = urls.map((url) => url.replace(/\/$/, ""));
    this.#tls = tls;
  }

  /**
   * Holds a lock while work runs. The default TTL is 30 s, or the cluster's DefaultTTL if that is lower.
   * @template T
   * @param {string} lock
   * @param {{ttlMs?: number, waitMs?: number, metadata?: Record<string, string>}} options
   * @param {(held: Held) => Promise<T>} work
   * @returns {Promise<T>}
   */
  async withLock(lock, { ttlMs: chosen, waitMs = 60_000, metadata }, work) {
    const ttl = chosen === undefined ? undefined : `${chosen}ms`;
    const ask = { lock, ttl, wait: waitMs ? `${waitMs}ms` : undefined, metadata };
    const grant = await this.#call("acquire", ask, now() + waitMs + OUTAGE, ATTEMPT);
    const ttlMs = chosen ?? grant.ttl_ms ?? 30_000;
    let { lease, token, deadline } = grant;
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
   * Asks until a member answers.
   * @param {string} verb
   * @param {Body} body
   * @param {number} until
   * @param {number} timeout of one attempt
   * @returns {Promise<{lease: string, token: string, ttl_ms?: number, deadline: number}>}
   */
  async #call(verb, body, until, timeout) {
    const key = randomUUID();
    const badTLS = new Set();
    let why = "no time was left";
    let patience = this.#urls.length > 1 ? SILENT : ATTEMPT;
    for (let member = this.#member, sent = now(); sent < until; sent = now()) {
      const limit = Math.min(timeout, ATTEMPT, until - sent);
      const { status, answer, tls, waiting } = await this.#post(this.#urls[member], verb, body, key, limit, patience);
      why = answer.detail;
      if (status < 500 && (verb === "acquire" || ![421, 429].includes(status))) {
        this.#member = member;
        if (status !== 200) throw new LockError(why, status);
        return { ...answer, deadline: sent + answer.valid_for_ms };
      }
      if (tls && verb === "acquire" && badTLS.add(member).size === this.#urls.length) throw new LockError(why, 0);
      if (!waiting && now() - sent >= patience) patience *= 2; // the network may just be slow
      if (!waiting) member = (member + 1) % this.#urls.length;
      await sleep(Math.max(0, Math.min(50, until - now())));
      // A waiter that has lost its place must not start anew.
      if (body.wait) body.wait = `${Math.max(Math.ceil(until - OUTAGE - now()), 1)}ms`;
    }
    throw new LockError(`${verb} got no answer: ${why}`, 0);
  }

  /**
   * Makes one attempt. waiting says that the member serves, but has not granted the lock yet.
   * @param {string} url
   * @param {string} verb
   * @param {Body} body
   * @param {string} key
   * @param {number} timeout
   * @param {number} patience for a sign of life
   */
  async #post(url, verb, body, key, timeout, patience) {
    const late = new AbortController();
    let waiting = false;
    const timer = setTimeout(async () => {
      if (body.wait) {
        const probe = `${url}/v1/locks?${new URLSearchParams({ lock: body.lock ?? "" })}`;
        waiting = (await this.#send(probe, { signal: AbortSignal.timeout(PROBE) })).status < 500;
      }
      late.abort();
    }, timeout);
    let alive = patience >= timeout;
    const onAlive = () => {
      alive = true;
    };
    const ping = setTimeout(async () => {
      // The answer is a 404, which needs no quorum.
      if (!alive) await this.#send(`${url}/v1/`, { signal: AbortSignal.timeout(patience) }, undefined, onAlive);
      if (!alive) late.abort();
    }, patience / 4);
    const headers = { "Content-Type": "application/json", "Idempotency-Key": key, "Raftlock-Fit-TTL": "1" };
    const options = { method: "POST", headers, signal: late.signal };
    const result = await this.#send(`${url}/v1/${verb}`, options, body, onAlive);
    clearTimeout(ping);
    clearTimeout(timer);
    return { ...result, waiting };
  }

  /**
   * @param {string} url
   * @param {http.RequestOptions} options
   * @param {Body} [body]
   * @param {() => void} onAlive is called after a TLS handshake, and when a response begins
   */
  async #send(url, options, body, onAlive = () => {}) {
    const tls = this.#tls instanceof TLSFiles ? this.#tls.options() : this.#tls;
    const request = (url.startsWith("https:") ? https : http).request(url, { ...tls, ...options });
    request.once("socket", (socket) => request.reusedSocket || socket.once("secureConnect", onAlive));
    request.once("response", onAlive);
    request.on("error", () => {}); // a late error also fails the read of the body
    try {
      const [response] = await once(request.end(JSON.stringify(body)), "response");
      return { status: response.statusCode, answer: JSON.parse(await text(response)), tls: false };
    } catch (error) {
      const why = `${new URL(url).host}: ${String(error).trim()}`;
      const advice = error instanceof SyntaxError ? "" : tlsAdvice(String(error));
      return { status: 503, answer: { detail: advice ? `TLS failed with ${why}: ${advice}` : why }, tls: !!advice };
    }
  }
}

/**
 * Says what to do about a TLS failure that no retry repairs.
 * @param {string} error
 */
function tlsAdvice(error) {
  if (error.includes(" alert ")) return "check that your certificate is given, not expired, and of this cluster";
  if (/ certificate\b/.test(error)) return "check the CA file, and that the member's certificate names this host";
  return error.includes("wrong version number") ? "check that this port uses TLS" : "";
}
