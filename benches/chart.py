#!/usr/bin/env python3
"""Draws the comparison with Valkey in docs/reference/performance.md: benches/chart.py > docs/reference/performance.svg"""

import itertools
from collections.abc import Iterator
from html import escape
from pathlib import Path
from typing import NamedTuple

WIDTH, LEFT, RIGHT, TOP, ROW = 800, 330, 50, 44, 28


class Row(NamedTuple):
    workload: str
    least: float
    median: float
    most: float


def rows(page: str) -> list[Row]:
    lines = itertools.dropwhile(lambda line: not line.startswith("| workload |"), page.splitlines())
    table = itertools.takewhile(lambda line: line.startswith("|"), lines)
    names, _, *cells = ([cell.strip() for cell in line.strip("|").split("|")] for line in table)
    named = (dict(zip(names, row)) for row in cells)
    return [Row(row["workload"], float(row["min"]), float(row["median"]), float(row["max"])) for row in named]


def chart(table: list[Row]) -> Iterator[str]:
    scale = (WIDTH - LEFT - RIGHT) / max(row.most for row in table)
    bottom = TOP + ROW * len(table)
    yield f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + 30}" font-family="sans-serif" font-size="14">'
    yield '<rect width="100%" height="100%" fill="white"/>'
    yield '<text x="12" y="24" font-weight="bold">Throughput of the release build divided by that of Valkey: median and range</text>'
    for number, row in enumerate(table):
        y = TOP + ROW * number + ROW // 2
        least, most = LEFT + row.least * scale, LEFT + row.most * scale
        colour = "#6aaed6" if row.median >= 1 else "#f2b872"
        yield f'<text x="{LEFT - 10}" y="{y + 5}" text-anchor="end">{escape(row.workload)}</text>'
        yield f'<rect x="{LEFT}" y="{y - 10}" width="{row.median * scale:.0f}" height="20" fill="{colour}"/>'
        yield f'<path d="M{least:.0f} {y - 4}v8m0 -4H{most:.0f}m0 -4v8" stroke="#333" fill="none"/>'
        yield f'<text x="{LEFT + 6}" y="{y + 5}">{row.median:.2f}</text>'
    yield f'<path d="M{LEFT + scale:.0f} {TOP}V{bottom + 6}" stroke="#333" stroke-dasharray="4 3"/>'
    yield f'<text x="{LEFT + scale:.0f}" y="{bottom + 22}" text-anchor="middle">as fast as Valkey</text>'
    yield "</svg>"


if __name__ == "__main__":
    page = Path(__file__).resolve().parent.parent / "docs/reference/performance.md"
    print("\n".join(chart(rows(page.read_text(encoding="utf-8")))))
