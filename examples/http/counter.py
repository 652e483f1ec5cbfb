"""Usage: counter.py COUNTER_URL SECONDS MEMBER_URL...

Increments a fenced counter again and again. Each increment takes SECONDS.
"""

import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from raftlock import Client, LockError

counter, seconds, *members = sys.argv[1:]


def store(method: str, token: int, value: int = 0) -> int:
    headers = {"Fencing-Token": str(token), "User-Agent": "python"}
    request = Request(f"{counter}?value={value}", headers=headers, method=method)
    with urlopen(request, timeout=10) as response:
        return int(response.read())


def increment(locks: Client) -> None:
    with locks.lock("counter", ttl=3) as held:
        value = store("GET", held.token)
        held.lost.wait(float(seconds))  # the work ends early if the lock is lost
        held.check()
        store("PUT", held.token, value + 1)


client = Client(members)
while True:
    try:
        increment(client)
    except (LockError, HTTPError) as error:
        print(error, flush=True)
