"""A raftlock client to copy into your project. It needs only the standard library."""

from __future__ import annotations

import _thread
import asyncio
import atexit
import inspect
import io
import json
import logging
import math
import mmap
import os
import random
import re
import socket
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar, cast
from urllib.parse import SplitResult, quote, urlsplit

ATTEMPT = 5.0  # seconds until a request is sent again; a wait keeps its place
PROBE = 2.0  # seconds in which a member must show that it still serves
OUTAGE = 10.0  # seconds for which an acquire is retried beyond its wait
SILENT = 1.0  # seconds in which a member must react at all, if there are others
ROUND = 86_400.0  # seconds that a cluster lets a request wait by default
RESENDS = 10  # how many waiters of this process send again in each ATTEMPT
IDLE = 5.0  # seconds for which a connection is kept for another request
MAX_IDLE = 32  # how many connections this process keeps

_T = TypeVar("_T")
_waiters: set[object] = set()  # in this process
# Kept connections, each with its route and the end of its last request. Whoever pops
# one owns it. A mutex could be copied by a fork.
_idle: dict[socket.socket, tuple[object, float]] = {}


class LockError(Exception):
    """A request has failed. status is 409 for a held lock, and 0 without an answer."""

    def __init__(self, detail: str, status: int = 0) -> None:
        super().__init__(detail)
        self.status = status


class LockLost(LockError):
    """Somebody else may hold the lock by now."""


class Cancelled(LockError):
    """The wait for a lock was cancelled."""

    def __init__(self) -> None:
        super().__init__("the wait was cancelled")


class _BadTLS(LockError):
    """A failure that no retry repairs."""


class _Forked(LockError):
    """Under gevent, a request goes on in a forked child. It must not act there."""

    def __init__(self) -> None:
        super().__init__("the request belongs to the parent process")


class _StillWaiting(Exception):
    """The member serves, but has not granted the lock yet."""


def _now() -> float:
    if sys.platform == "linux":  # this clock also runs during a suspend
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


class _Event(threading.Event):
    """An event that also works in a forked child, which has no thread to set it."""

    def __init__(self, in_child: Callable[[], bool]) -> None:
        super().__init__()
        self._pid, self._in_child = os.getpid(), in_child

    def is_set(self) -> bool:
        return super().is_set() or (os.getpid() != self._pid and self._in_child())

    def wait(self, timeout: float | None = None) -> bool:
        if os.getpid() == self._pid:
            return super().wait(timeout)
        end = math.inf if timeout is None else _now() + timeout
        while not self.is_set() and (left := end - _now()) > 0:
            time.sleep(min(left, 0.05))
        return self.is_set()


class Held:
    """A grant. Send token with each write, and stop when lost is set.

    floor is the oldest token that was valid at the grant. It is below token only if
    the lock is shared. ended is set at a loss and at the release: it is for threads
    that may outlive the with block.

    A forked child sees its parent's renewals. For the child, the lock is lost when
    the parent has lost or released it.
    """

    def __init__(self, token: int, deadline: float, floor: int | None = None) -> None:
        self.token = token
        self.floor = token if floor is None else floor
        # The deadline, and whether the hold has ended. Forked children share them.
        self._shared = memoryview(mmap.mmap(-1, 16)).cast("d")
        self._shared[0] = deadline
        self._pid = os.getpid()
        self.lost = _Event(self._is_over)
        self.ended = _Event(self._is_over)

    @property
    def deadline(self) -> float:
        """The end of the last renewal."""
        return self._shared[0]

    def check(self) -> None:
        """Raise LockLost unless the lock is still held."""
        if self.lost.is_set() or self._is_over():
            self._end(lost=True)
            how = "is lost" if self.lost.is_set() else "was released"
            raise LockLost(f"the lock {how}")

    def _is_over(self) -> bool:
        return bool(self._shared[1]) or _now() >= self.deadline

    def _extend(self, deadline: float) -> None:
        self.check()
        self._shared[0] = deadline

    def _end(self, lost: bool) -> None:
        if os.getpid() == self._pid:
            if lost and not self._shared[1]:
                self.lost.set()
            self._shared[1] = 1
            self.ended.set()


class Lock:
    """The result of Client.lock. Use it once, in a with or async with statement."""

    def __init__(
        self, hold: AbstractContextManager[Held], abandon: Callable[[], None]
    ) -> None:
        self._hold = hold
        self._abandon = abandon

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
            self._abandon()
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
    """The names of PEM files, which are read again for each request."""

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
        if isinstance(urls, str):
            raise TypeError(f"urls must be a list, such as {urls.split(',')}")
        parsed = [_parse(url, index) for index, url in enumerate(urls)]
        self._members = [_Member(url, tls) for url in parsed if url]
        if not self._members:
            raise ValueError("urls must have at least one URL")
        self._member = 0

    def lock(
        self,
        name: str,
        ttl: float | None = None,
        wait: float | None = 60,
        metadata: Mapping[str, str] | None = None,
        *,
        shared: bool = False,
        permits: int = 1,
        limit: int = 1,
        priority: int = 0,
        cancel: threading.Event | None = None,
    ) -> Lock:
        """Hold a lock during a with or async with block. Times are in seconds.

        The default ttl is 30, or the cluster's DefaultTTL if that is lower. A wait of
        None has no limit, and outlasts any outage. If cancel is set, the wait raises
        Cancelled. shared takes a read lock. permits takes that many of limit permits.
        """
        for option, seconds in (("ttl", ttl), ("wait", wait)):
            if seconds is not None and not hasattr(seconds, "__float__"):
                raise TypeError(f"{option} must be a number of seconds: {seconds!r}")
        if cancel is not None and not hasattr(cancel, "is_set"):
            raise TypeError(f"cancel must be a threading.Event: {cancel!r}")
        if wait is not None and not wait >= 0:
            raise ValueError("wait must be at least 0, or None for no limit")
        ask = {
            "lock": name,
            "metadata": dict(metadata or {}),
            "shared": shared,
            "permits": permits,
            "limit": limit,
            "priority": priority,
        }
        if ttl is not None:
            ask["ttl"] = f"{ttl:f}s"
        abandoned = threading.Event()

        def cancelled() -> bool:
            return abandoned.is_set() or (cancel is not None and cancel.is_set())

        hold = self._hold(ask, math.inf if wait is None else wait, cancelled)
        return Lock(hold, abandoned.set)

    @contextmanager
    def _hold(
        self, ask: dict[str, Any], wait: float, cancelled: Callable[[], bool]
    ) -> Iterator[Held]:
        held, lease, ttl = self._acquire(ask, wait, cancelled)
        try:
            # Under gevent, a threading.Thread that ends in a forked child fails.
            _thread.start_new_thread(self._renew, (held, lease, ttl))
            _thread.start_new_thread(_watch, (held,))
            yield held
            held.check()
        finally:
            if os.getpid() == held._pid:  # a forked child leaves the block, too
                held._end(lost=False)
                self._release(lease, ttl)

    def _acquire(
        self, ask: dict[str, Any], wait: float, cancelled: Callable[[], bool]
    ) -> tuple[Held, dict[str, str], float]:
        """Queue until there is a grant. Return it, its lease and its TTL."""
        end, longest, me = _now() + wait, ROUND, object()
        _waiters.add(me)
        try:
            while True:
                left = max(end - _now(), 0.001) if wait else 0
                try:
                    return self._queue(ask, min(left, longest), cancelled)
                except (Cancelled, _BadTLS, _Forked):
                    raise
                except LockError as error:
                    goes_on = {
                        0: True,
                        400: "wait_timeout" in str(error) and longest > SILENT,
                        409: left > longest,
                        410: True,
                        429: end == math.inf,
                    }
                    if _now() >= end or not goes_on.get(error.status):
                        raise
                    if error.status == 400:  # the cluster allows only a shorter wait
                        longest = min(left, longest) / 2
                    else:
                        _pause(20 if error.status == 429 else 0)
        finally:
            _waiters.discard(me)

    def _queue(
        self, ask: dict[str, Any], wait: float, cancelled: Callable[[], bool]
    ) -> tuple[Held, dict[str, str], float]:
        """Queue once."""
        body = {**ask, "wait": f"{wait:f}s"} if wait else ask
        until = _now() + wait + OUTAGE
        grant, deadline = self._call("acquire", body, until, ATTEMPT, cancelled)
        lease, ttl = {"lease": grant["lease"]}, grant.get("ttl_ms", 30_000) / 1000
        try:
            # A long wait leaves little time, and a retry may find an old grant.
            if deadline - _now() < ttl / 2:
                _, deadline = self._call("renew", lease, _now() + ttl, ttl / 5)
            if cancelled():
                raise Cancelled
            token = int(grant["token"])
            held = Held(token, deadline, int(grant.get("floor", token)))
            held.check()
        except _Forked:
            raise
        except BaseException:
            self._release(lease, ttl)
            raise
        return held, lease, ttl

    def _renew(self, held: Held, lease: dict[str, str], ttl: float) -> None:
        try:
            while not held.ended.wait((held.deadline - _now()) / 3):
                if os.getpid() != held._pid:  # a greenlet outlives a fork
                    return
                held._extend(self._call("renew", lease, held.deadline, ttl / 5)[1])
        except LockError:
            held._end(lost=True)

    def _release(self, lease: dict[str, str], ttl: float) -> None:
        with suppress(LockError):  # then the TTL frees the lock
            self._call("release", lease, _now() + min(ttl, OUTAGE), ttl / 5)

    def _call(
        self,
        verb: str,
        body: dict[str, Any],
        until: float,
        timeout: float,
        cancelled: Callable[[], bool] = lambda: False,
    ) -> tuple[Any, float]:
        """Ask until a member answers. Return that, and the end of its validity."""
        key, index, why = str(uuid.uuid4()), self._member, "no time was left"
        bad_tls: set[int] = set()
        pid, reuse = os.getpid(), True
        patience, failures = SILENT if len(self._members) > 1 else ATTEMPT, 0
        while (sent := _now()) < until and not cancelled():
            _stay_in(pid)
            member, limit = self._members[index], min(timeout, ATTEMPT, until - sent)
            try:
                attempt = _Attempt(member, limit, patience, until, cancelled, reuse)
                status, answer = attempt.post(verb, body, key)
            except _StillWaiting:
                _close_idle()  # its connection may be dead, and then so are the others
                why, step = "the request was still waiting", 0
            except (OSError, HTTPException, ValueError) as error:
                _close_idle()
                why, step = f"{member.url.netloc}: {error}", 1
                if isinstance(error, socket.timeout):  # the network may just be slow
                    patience = min(2 * patience, ATTEMPT)
                if advice := _tls_advice(error):
                    why = f"TLS failed with {why}: {advice}"
                    bad_tls.add(index)
                if verb == "acquire" and len(bad_tls) == len(self._members):
                    raise _BadTLS(why) from error
            else:
                why, step = answer.get("detail", ""), 1
                if status != 200 and cancelled():
                    break
                if status < 500 and (verb == "acquire" or status not in (421, 429)):
                    self._member = index
                    if status != 200:
                        raise LockError(why, status)
                    return answer, sent + answer.get("valid_for_ms", 0) / 1000
            reuse = False  # other threads refill the pool, so a retry must not use it
            index, failures = (index + step) % len(self._members), (failures + 1) * step
            _pause(failures + len(_waiters) / 50 if step and verb == "acquire" else 0)
            if "wait" in body:  # a waiter that has lost its place must not start anew
                body["wait"] = f"{max(until - OUTAGE - _now(), 0.001):f}s"
        raise Cancelled() if cancelled() else LockError(f"{verb} got no answer: {why}")


def _stay_in(pid: int) -> None:
    if os.getpid() != pid:
        raise _Forked


def _pause(spread: float) -> None:
    """Sleep before a retry, for less than the 2 s in which a waiter's place is kept."""
    time.sleep(0.05 * (1 + random.random() * min(spread, 20)))


def _stretch(seconds: float) -> float:
    """Lengthen a time limit while many waiters keep this process and members busy."""
    return seconds * (1 + len(_waiters) / 250)


def _close_idle(older_than: float = 0) -> None:
    for sock, (_, since) in _idle.copy().items():
        if _now() - since >= older_than and _idle.pop(sock, None) is not None:
            sock.close()


atexit.register(_close_idle)
if sys.platform != "win32":  # a child must not keep its parent's connections open
    os.register_at_fork(after_in_child=_close_idle)


def _take_idle(route: object) -> socket.socket | None:
    """Return the latest kept connection of a route that the member has left open."""
    _close_idle(IDLE)
    for sock, (its_route, _) in reversed(_idle.copy().items()):
        if its_route == route and _idle.pop(sock, None) is not None:
            with suppress(OSError):
                try:
                    sock.settimeout(0)
                    sock.recv(1)
                except (BlockingIOError, ssl.SSLWantReadError):
                    return sock
            sock.close()
    return None


def _parse(url: str, index: int) -> SplitResult | None:
    """Check an item of the list of members. Return None for an empty one."""
    if not isinstance(url, str):
        raise TypeError(f"urls[{index}] must be a string, not {type(url).__name__}")
    if not (url := url.strip()):
        return None
    try:
        if not url.lower().startswith(("http://", "https://")):
            raise ValueError("it must begin with http:// or https://")
        if re.search(r"[\s\x00-\x1f\x7f]|://.*://", url):
            raise ValueError("it must be one URL, without spaces")
        if "?" in url or "#" in url:
            raise ValueError("it must have no query or fragment")
        parts = urlsplit(url)
        if "@" in parts.netloc:
            raise ValueError("it must have no user name or password")
        if not re.fullmatch(r"[\w.:%-]+", parts.hostname or "") or parts.port == 0:
            raise ValueError("its host or port is invalid")
    except ValueError as error:
        shown = re.sub(r"[^/]*@", "***@", url)  # without a password
        raise ValueError(f"urls[{index}] is {shown!r}: {error}") from None
    path = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
    return parts._replace(path=path)


class _Member:
    """One address of the API."""

    def __init__(self, url: SplitResult, tls: TLSFiles | ssl.SSLContext | None) -> None:
        self.url = url
        self._tls = tls
        self._checks: dict[str, tuple[int | None, float]] = {}

    def connection(self, timeout: float, reuse: bool) -> tuple[HTTPConnection, object]:
        """Also return its route. Requests with equal routes can share a connection."""
        host, secure = self.url.netloc, self.url.scheme == "https"
        tls = self._tls.context() if isinstance(self._tls, TLSFiles) else self._tls
        # A socket of gevent works only in its thread. A fork in C runs no hooks.
        thread = socket.socket.__module__ != "socket" and threading.get_native_id()
        route = host, secure, tls, os.getpid(), thread
        kept = _take_idle(route) if reuse else None
        if secure and not kept:
            return HTTPSConnection(host, timeout=timeout, context=tls), route
        conn = HTTPConnection(host, timeout=timeout)
        if kept:
            kept.settimeout(timeout)
            conn.sock = kept
        return conn, route

    def check(self, path: str, query: str, timeout: float) -> int | None:
        """Return the status of a GET, or 0 without an answer.

        All attempts share one request for a path, and its result. While another
        thread makes it, this returns None. A mutex could be copied by a fork.
        """
        status, expires = self._checks.get(path, (None, 0))
        if _now() >= expires:
            status, timeout = 0, _stretch(timeout)
            self._checks[path] = None, _now() + timeout
            conn, _ = self.connection(timeout, reuse=False)
            with closing(conn), suppress(OSError, HTTPException):
                conn.request("GET", self.url.path + path + query)
                status = conn.getresponse().status
            self._checks[path] = status, _now() + SILENT
        return status


class _Attempt(io.RawIOBase):
    """One request. Its response reads from it, so that a long wait can be watched."""

    def __init__(
        self,
        member: _Member,
        timeout: float,
        patience: float,
        until: float,
        cancelled: Callable[[], bool],
        reuse: bool,
    ) -> None:
        """patience is for a sign of life, and until is the end of a wait."""
        super().__init__()
        self._member, self._until, self._cancelled = member, until, cancelled
        self._patience, self._due = patience, _now() + timeout
        limit = min(timeout, _stretch(patience))
        self._conn, self._route = member.connection(limit, reuse)
        self._reused, self._pid = self._conn.sock is not None, os.getpid()
        # With TLS, the handshake is a sign of life.
        self._alive = patience >= timeout or isinstance(self._conn, HTTPSConnection)
        self._awaited: str | None = None  # the lock, while the request may wait on
        self._hung_up = False

    def post(self, verb: str, body: dict[str, Any], key: str) -> tuple[int, Any]:
        headers = {
            "Content-Type": "application/json",
            "Idempotency-Key": key,
            "Raftlock-Fit-TTL": "1",
        }
        self._awaited = body["lock"] if "wait" in body else None
        with closing(self._conn) as conn:
            if not self._reused:
                conn.connect()
                conn.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            _stay_in(self._pid)  # or the parent would get a second answer
            # If the member has refused the certificate, only the read says so.
            with suppress(ConnectionError, ssl.SSLEOFError):
                path = f"{self._member.url.path}/v1/{verb}"
                conn.request("POST", path, json.dumps(body), headers)
            with HTTPResponse(cast("socket.socket", self)) as response:
                response.begin()
                answer = json.load(response)
            _stay_in(self._pid)
            if self._reused and response.status == 403:  # a handshake may tell more
                raise ConnectionError(answer.get("detail", ""))
            if not (response.will_close or self._hung_up) and len(_idle) < MAX_IDLE:
                sock, conn.sock = conn.sock, None
                _idle[sock] = self._route, _now()
            return response.status, answer

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while True:
            _stay_in(self._pid)
            step = SILENT / 4  # also if it is due: the answer may have come meanwhile
            if (left := self._due - _now()) > 0 or self._awaited is None:
                step = min(step, max(left, 0.001))
            self._conn.sock.settimeout(step)
            try:
                count: int = self._conn.sock.recv_into(buffer)
            except socket.timeout:  # noqa: UP041 (no TimeoutError before Python 3.10)
                if not self._goes_on():
                    raise
            else:
                self._alive, self._awaited = True, None
                self._due = max(self._due, _now() + step)
                return count

    def _goes_on(self) -> bool:
        """Decide whether to keep waiting for the response."""
        _stay_in(self._pid)
        if self._cancelled() and not self._hung_up:
            # The member ends the wait. A grant that is on its way still arrives,
            # so that it can be released. SSLSocket's own method would end TLS.
            socket.socket.shutdown(self._conn.sock, socket.SHUT_WR)
            self._hung_up = self._alive = True
            self._awaited, self._due = None, _now() + SILENT
        if not self._alive:  # the answer is a 404, which needs no quorum
            if (status := self._member.check("/v1/", "", self._patience)) == 0:
                return False
            self._alive = status is not None
        if _now() < self._due or self._awaited is None:
            return _now() < self._due
        status = self._member.check("/v1/locks", f"?lock={quote(self._awaited)}", PROBE)
        if status is None or not 0 < status < 500:
            return status is None
        # If all waiters sent again, a thousand would be too busy to take their grants.
        # But on a kept connection, the request may never have arrived.
        is_chosen = self._reused or random.random() * len(_waiters) < RESENDS
        if is_chosen or _now() >= self._until:
            raise _StillWaiting
        self._due = min(_now() + ATTEMPT, self._until)
        return True


def _tls_advice(error: Exception) -> str:
    """Say what to do about a TLS failure that no retry repairs."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return "check the CA file, and that the member's certificate names this host"
    if isinstance(error, ssl.SSLError) and "ALERT" in str(error):
        return "check that your certificate is given, not expired, and of this cluster"
    if isinstance(error, ssl.SSLError) and "WRONG_VERSION" in str(error):
        return "check that this port uses TLS"
    return ""


def _watch(held: Held) -> None:
    """Set lost at the deadline, even if a renewal hangs."""
    with suppress(LockLost):
        while not held.ended.wait(min(held.deadline - _now(), 1)):
            held.check()
