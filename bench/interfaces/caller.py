"""Usage: caller.py CLIENT_DIRECTORY URLS [CA CERT KEY]

Carries out the loads on standard input, as load.go does, with a thread for each caller.
"""

import importlib
import json
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

directory, urls, *files = sys.argv[1:]
sys.path.insert(0, directory)
raftlock = importlib.import_module("raftlock")
locks = raftlock.Client(urls.split(","), raftlock.TLSFiles(*files) if files else None)


def call(name: str, end: float) -> list[float]:
    took: list[float] = []
    while (begun := time.perf_counter()) < end or not took:
        with locks.lock(name):
            pass
        took.append(time.perf_counter() - begun)
    return took


def offer(callers: int, seconds: float, contended: bool) -> dict[str, float]:
    before, end = time.process_time(), time.perf_counter() + seconds
    names = ["contended" if contended else f"free/{i}" for i in range(callers)]
    with ThreadPoolExecutor(callers) as pool:
        took = [t for one in pool.map(call, names, [end] * callers) for t in one]
    used = time.process_time() - before
    return {"Locks": len(took), "Median": statistics.median(took), "CPU": used}


for load in map(json.loads, sys.stdin):
    outcome = offer(load["Callers"], load["Seconds"], load["Contended"])
    print(json.dumps(outcome), flush=True)
