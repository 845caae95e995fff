"""worker.py COUNT URL... : increments counters while it mirrors their bucket. worker.mjs does the same in TypeScript.

It prints a line for each increment. After a line of input, it waits until its mirror equals the bucket.
"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from ombak import Ombak, increment
from servers import PATIENCE, wait_until

maps = Ombak(sys.argv[2:], timeout=PATIENCE).maps("counted")
mirror = {}


def follow():
    for change in maps.changes(on_gap=mirror.clear):
        mirror[change.key] = change.item


def work(number):
    maps.update(f"key-{number % 20}", {"python": increment()})
    if number % 10 == 0:
        maps.update(f"python-{number}", {"number": number})
    if number % 20 == 0:
        maps.delete(f"python-{number}")


threading.Thread(target=follow, daemon=True).start()
with ThreadPoolExecutor(6) as pool:
    for _ in pool.map(work, range(int(sys.argv[1]))):
        print(flush=True)
sys.stdin.readline()
bucket = {item.key: item for item in maps.items()}
wait_until("the mirror equals the bucket", lambda: {key: it for key, it in mirror.copy().items() if it} == bucket)
