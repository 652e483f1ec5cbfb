"""A raftlock client to copy into your project. It needs only the standard library."""

from __future__ import annotations

import asyncio
import inspect
import json
import logging
import socket
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar, cast
from urllib.parse import quote, urlsplit

ATTEMPT = 5.0  # seconds until a request is sent again; a wait keeps its place
PROBE = 2.0  # seconds in which a member must show that it still serves
OUTAGE = 10.0  # seconds for which an acquire is retried beyond its wait
SILENT = 1.0  # seconds in which a member must react at all, if there are others

_T = TypeVar("_T")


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


class Lock:
    """The result of Client.lock. Use it once, in a with or async with statement."""

    def __init__(self, hold: AbstractContextManager[Held]) -> None:
        self._hold = hold

    def __call__(self, function: _T) -> _T:
        """Decorate a synchronous function, so that each call holds the lock."""
        if (
            inspect.iscoroutinefunction(function)
            or inspect.isgeneratorfunction(function)
            or inspect.isasyncgenfunction(function)
        ):
            raise TypeError("this function's body would run unlocked: lock inside it")
        return cast("Callable[[_T], _T]", self._hold)(function)

    def __enter__(self) -> Held:
        return self._hold.__enter__()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._hold.__exit__(kind, error, trace)

    async def __aenter__(self) -> Held:
        entered = _in_thread(self.__enter__, daemon=True)
        try:
            return await asyncio.wrap_future(entered)
        except asyncio.CancelledError:
            entered.add_done_callback(self._release_unused)
            raise

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await asyncio.wrap_future(_in_thread(lambda: self.__exit__(kind, error, trace)))

    def _release_unused(self, entered: Future[Held]) -> None:
        if entered.exception() is None:
            _in_thread(lambda: self.__exit__(None, None, None))


def _in_thread(work: Callable[[], _T], daemon: bool = False) -> Future[_T]:
    """Run work in a new thread. In a pool, waiters would block the holder's release."""
    future: Future[_T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # noqa: BLE001 (the future raises it)
            future.set_exception(error)

    threading.Thread(target=run, daemon=daemon).start()
    return future


class TLSFiles:
    """The names of PEM files, which are read again for each connection."""

    def __init__(self, ca: str, cert: str, key: str) -> None:
        self._paths = [Path(name).absolute() for name in (ca, cert, key)]
        self._loaded = self._read(), self._load()
        self._fault = ""

    def context(self) -> ssl.SSLContext:
        """Return a context with the last usable contents of the files."""
        try:
            if (contents := self._read()) != self._loaded[0]:
                self._loaded = contents, self._load()
            self._fault = ""
        except OSError as error:  # also while the files are being replaced
            if str(error) != self._fault:
                self._fault = str(error)
                text = "cannot reload %s, its key or its CA; keeping the old ones: %s"
                logging.getLogger(__name__).warning(text, self._paths[1], error)
        return self._loaded[1]

    def _read(self) -> list[bytes]:
        return [path.read_bytes() for path in self._paths]

    def _load(self) -> ssl.SSLContext:
        ca, cert, key = self._paths
        context = ssl.create_default_context(cafile=ca)
        context.load_cert_chain(cert, key)
        return context


class Client:
    """urls are the members' API addresses. tls has the CA and your certificate."""

    def __init__(
        self, urls: Sequence[str], tls: TLSFiles | ssl.SSLContext | None = None
    ) -> None:
        self._urls = [urlsplit(url.rstrip("/")) for url in urls]
        self._tls = tls
        self._member = 0

    def lock(
        self,
        name: str,
        ttl: float | None = None,
        wait: float = 60,
        metadata: Mapping[str, str] | None = None,
    ) -> Lock:
        """Hold a lock during a with or async with block. Times are in seconds.

        The default ttl is 30, or the cluster's DefaultTTL if that is lower.
        """
        return Lock(self._hold(name, ttl, wait, metadata))

    @contextmanager
    def _hold(
        self,
        name: str,
        ttl: float | None,
        wait: float,
        metadata: Mapping[str, str] | None,
    ) -> Iterator[Held]:
        ask = {"lock": name, "metadata": dict(metadata or {})}
        if ttl is not None:
            ask["ttl"] = f"{ttl:f}s"
        if wait != 0:
            ask["wait"] = f"{wait:f}s"
        grant, deadline = self._call("acquire", ask, _now() + wait + OUTAGE, ATTEMPT)
        lease, done = {"lease": grant["lease"]}, threading.Event()
        ttl = ttl or float(grant.get("ttl_ms", 30_000)) / 1000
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
        patience = SILENT if len(self._urls) > 1 else ATTEMPT
        while (sent := _now()) < until:
            try:
                limit = min(timeout, ATTEMPT, until - sent)
                status, answer = self._post(member, verb, body, key, limit, patience)
            except _StillWaiting:
                why, step = "the request was still waiting", 0
            except (OSError, HTTPException, ValueError) as error:
                why, step = f"{self._urls[member].netloc}: {error}", 1
                if isinstance(error, socket.timeout):  # the network may just be slow
                    patience = min(2 * patience, ATTEMPT)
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
        self,
        member: int,
        verb: str,
        body: dict[str, Any],
        key: str,
        timeout: float,
        patience: float,
    ) -> tuple[int, Any]:
        path = f"{self._urls[member].path}/v1/{verb}"
        headers = {
            "Content-Type": "application/json",
            "Idempotency-Key": key,
            "Raftlock-Fit-TTL": "1",
        }
        with closing(self._connection(member, min(timeout, patience))) as conn:
            conn.connect()
            conn.sock.settimeout(timeout)
            # If the member has refused the certificate, only the read says so.
            with suppress(ConnectionError, ssl.SSLEOFError):
                conn.request("POST", path, json.dumps(body), headers)
            if patience < timeout and not isinstance(conn, HTTPSConnection):
                self._check_alive(member, conn.sock, patience)
                conn.sock.settimeout(timeout)
            try:
                response = conn.getresponse()
            except socket.timeout:  # noqa: UP041 (no TimeoutError before Python 3.10)
                if "wait" in body and self._serves(member, body["lock"]):
                    raise _StillWaiting from None
                raise
            return response.status, json.load(response)

    def _check_alive(self, member: int, sock: socket.socket, patience: float) -> None:
        """Raise if the member hangs. With TLS, the handshake shows that."""
        sock.settimeout(patience / 4)
        with suppress(socket.timeout):
            sock.recv(1, socket.MSG_PEEK)
            return
        with closing(self._connection(member, patience)) as conn:
            conn.request("GET", f"{self._urls[member].path}/v1/")
            conn.getresponse().read()  # a 404, which needs no quorum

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
            tls = self._tls.context() if isinstance(self._tls, TLSFiles) else self._tls
            return HTTPSConnection(url.netloc, timeout=timeout, context=tls)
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
