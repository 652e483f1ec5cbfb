"""A raftlock client to copy into your project. It needs only the standard library."""

from __future__ import annotations

import json
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

ATTEMPT = 5.0  # seconds until the next member is asked; a wait keeps its place
OUTAGE = 10.0  # seconds for which an acquire is retried beyond its wait


class LockError(Exception):
    """A request has failed. status is 409 for a held lock, and 0 without an answer."""

    def __init__(self, detail: str, status: int = 0) -> None:
        super().__init__(detail)
        self.status = status


class LockLost(LockError):
    """Somebody else may hold the lock by now."""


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
    def lock(self, name: str, ttl: float = 30, wait: float = 60) -> Iterator[Held]:
        """Hold a lock during a with block. Times are in seconds."""
        ask = {"lock": name, "ttl": f"{ttl:f}s", "wait": f"{wait:f}s"}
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
        self, verb: str, body: dict[str, str], until: float, timeout: float
    ) -> tuple[Any, float]:
        """Ask the members in turn. Return the answer, and the end of its validity."""
        key, member, why = str(uuid.uuid4()), self._member, "no time was left"
        while (sent := _now()) < until:
            try:
                limit = min(timeout, ATTEMPT, until - sent)
                status, answer = self._post(member, verb, body, key, limit)
            except (OSError, HTTPException, ValueError) as error:
                why = str(error)
            else:
                if status == 200:
                    self._member = member
                    return answer, sent + answer.get("valid_for_ms", 0) / 1000
                why = answer.get("detail", "")
                if status < 500 and (verb == "acquire" or status not in (421, 429)):
                    raise LockError(why, status)
            member = (member + 1) % len(self._urls)
            time.sleep(0.05)
        raise LockError(f"{verb} got no answer: {why}")

    def _post(
        self, member: int, verb: str, body: dict[str, str], key: str, timeout: float
    ) -> tuple[int, Any]:
        url = self._urls[member]
        conn = (
            HTTPSConnection(url.netloc, timeout=timeout, context=self._tls)
            if url.scheme == "https"
            else HTTPConnection(url.netloc, timeout=timeout)
        )
        try:
            headers = {"Content-Type": "application/json", "Idempotency-Key": key}
            conn.request("POST", f"{url.path}/v1/{verb}", json.dumps(body), headers)
            response = conn.getresponse()
            return response.status, json.load(response)
        finally:
            conn.close()


def _watch(held: Held, done: threading.Event) -> None:
    """Set lost at the deadline, even if a renewal hangs."""
    with suppress(LockLost):
        while not done.wait(min(held.deadline - _now(), 1)):
            held.check()
    held.lost.set()
