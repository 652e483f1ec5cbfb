"""A raftlock client to copy into your project. It needs only the standard library."""

from __future__ import annotations

import json
import socket
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import quote, urlsplit

ATTEMPT = 5.0  # seconds until a request is sent again; a wait keeps its place
PROBE = 2.0  # seconds in which a member must show that it still serves
OUTAGE = 10.0  # seconds for which an acquire is retried beyond its wait


class LockError(Exception):
    """A request has failed. status is 409 for a held lock, and 0 without an answer."""

    def __init__(self, detail: str, status: int = 0) -> None:
        super().__init__(detail)
        self.status = status


class LockLost(LockError):
    """Somebody else may hold the lock by now."""


class _StillWaiting(Exception):
    """The member serves, but has not granted the lock yet."""


def _now() -> float:
    if sys.platform == "linux":  # this clock also runs during a suspend
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


class Held:
    """A grant. Send token with each write, and stop when lost is set."""

    def __init__(self, token: int, deadline: float) -> None:
        self.token = token
        self.deadline = deadline
        self.lost = threading.Event()

    def check(self) -> None:
        """Raise LockLost unless the lock is still held."""
        if self.lost.is_set() or _now() >= self.deadline:
            self.lost.set()
            raise LockLost("the lock is lost")


class Client:
    """urls are the members' API addresses. tls has the CA and your certificate."""

    def __init__(self, urls: Sequence[str], tls: ssl.SSLContext | None = None) -> None:
        self._urls = [urlsplit(url.rstrip("/")) for url in urls]
        self._tls = tls
        self._member = 0

    @contextmanager
    def lock(
        self,
        name: str,
        ttl: float = 30,
        wait: float = 60,
        metadata: Mapping[str, str] | None = None,
    ) -> Iterator[Held]:
        """Hold a lock during a with block. Times are in seconds."""
        ask = {"lock": name, "ttl": f"{ttl:f}s", "metadata": dict(metadata or {})}
        if wait != 0:
            ask["wait"] = f"{wait:f}s"
        grant, deadline = self._call("acquire", ask, _now() + wait + OUTAGE, ATTEMPT)
        lease, done = {"lease": grant["lease"]}, threading.Event()
        try:
            if deadline - _now() < ttl / 2:  # a retry may find an old grant
                _, deadline = self._call("renew", lease, _now() + ttl, ttl / 5)
            held = Held(int(grant["token"]), deadline)
            held.check()
            args = (held, lease, ttl, done)
            threading.Thread(target=self._renew, args=args, daemon=True).start()
            threading.Thread(target=_watch, args=(held, done), daemon=True).start()
            yield held
            held.check()
        finally:
            done.set()
            with suppress(LockError):  # then the TTL frees the lock
                self._call("release", lease, _now() + min(ttl, OUTAGE), ttl / 5)

    def _renew(
        self, held: Held, lease: dict[str, str], ttl: float, done: threading.Event
    ) -> None:
        try:
            while not done.wait((held.deadline - _now()) / 3):
                _, deadline = self._call("renew", lease, held.deadline, ttl / 5)
                held.check()
                held.deadline = deadline
        except LockError:
            held.lost.set()

    def _call(
        self, verb: str, body: dict[str, Any], until: float, timeout: float
    ) -> tuple[Any, float]:
        """Ask until a member answers. Return that, and the end of its validity."""
        key, member, why = str(uuid.uuid4()), self._member, "no time was left"
        bad_tls: set[int] = set()
        while (sent := _now()) < until:
            try:
                limit = min(timeout, ATTEMPT, until - sent)
                status, answer = self._post(member, verb, body, key, limit)
            except _StillWaiting:
                why, step = "the request was still waiting", 0
            except (OSError, HTTPException, ValueError) as error:
                why, step = f"{self._urls[member].netloc}: {error}", 1
                if advice := _tls_advice(error):
                    why = f"TLS failed with {why}: {advice}"
                    bad_tls.add(member)
                if verb == "acquire" and len(bad_tls) == len(self._urls):
                    raise LockError(why) from error
            else:
                why, step = answer.get("detail", ""), 1
                if status < 500 and (verb == "acquire" or status not in (421, 429)):
                    self._member = member
                    if status != 200:
                        raise LockError(why, status)
                    return answer, sent + answer.get("valid_for_ms", 0) / 1000
            member = (member + step) % len(self._urls)
            time.sleep(0.05)
            if "wait" in body:  # a waiter that has lost its place must not start anew
                body["wait"] = f"{max(until - OUTAGE - _now(), 0.001):f}s"
        raise LockError(f"{verb} got no answer: {why}")

    def _post(
        self, member: int, verb: str, body: dict[str, Any], key: str, timeout: float
    ) -> tuple[int, Any]:
        path = f"{self._urls[member].path}/v1/{verb}"
        headers = {"Content-Type": "application/json", "Idempotency-Key": key}
        with closing(self._connection(member, timeout)) as conn:
            conn.connect()
            # If the member has refused the certificate, only the read says so.
            with suppress(ConnectionError, ssl.SSLEOFError):
                conn.request("POST", path, json.dumps(body), headers)
            try:
                response = conn.getresponse()
            except socket.timeout:  # noqa: UP041 (no TimeoutError before Python 3.10)
                if "wait" in body and self._serves(member, body["lock"]):
                    raise _StillWaiting from None
                raise
            return response.status, json.load(response)

    def _serves(self, member: int, lock: str) -> bool:
        path = f"{self._urls[member].path}/v1/locks?lock={quote(lock)}"
        with closing(self._connection(member, PROBE)) as conn:
            try:
                conn.request("GET", path)
                return conn.getresponse().status < 500
            except (OSError, HTTPException):
                return False

    def _connection(self, member: int, timeout: float) -> HTTPConnection:
        url = self._urls[member]
        if url.scheme == "https":
            return HTTPSConnection(url.netloc, timeout=timeout, context=self._tls)
        return HTTPConnection(url.netloc, timeout=timeout)


def _tls_advice(error: Exception) -> str:
    """Say what to do about a TLS failure that no retry repairs."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return "check the CA file, and that the member's certificate names this host"
    if isinstance(error, ssl.SSLError) and "ALERT" in str(error):
        return "check that your certificate is given, not expired, and of this cluster"
    if isinstance(error, ssl.SSLError) and "WRONG_VERSION" in str(error):
        return "check that this port uses TLS"
    return ""


def _watch(held: Held, done: threading.Event) -> None:
    """Set lost at the deadline, even if a renewal hangs."""
    with suppress(LockLost):
        while not done.wait(min(held.deadline - _now(), 1)):
            held.check()
    held.lost.set()
