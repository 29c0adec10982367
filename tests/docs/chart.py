"""Draws the throughput table of the performance page as an SVG chart, so that the two agree."""

import math
import re
from collections.abc import Iterator
from html import escape

ROW = re.compile(r"^\|(.*?)\|.*?\|(.*?)\|.*?\| ([\d.]+) \(([\d.]+)-([\d.]+)\) \|$", re.MULTILINE)
WIDTH, AXIS_LEFT, AXIS_WIDTH, TOP, ROW_HEIGHT = 800, 430, 345, 56, 22
AHEAD, BEHIND = "#0b7075", "#c8641b"


def label(x: float, y: float, text: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y}" text-anchor="{anchor}">{escape(text.strip())}</text>'


def elements(page: str) -> Iterator[str]:
    rows = ROW.findall(page.split("### Throughput\n")[1].split("\n#")[0])
    exponents = [math.log2(float(ratio)) for row in rows for ratio in row[2:]]
    first, last = math.floor(min(0, *exponents)), math.ceil(max(1, *exponents))
    bottom = TOP + ROW_HEIGHT * len(rows)

    def position(ratio: str | float) -> int:
        return round(AXIS_LEFT + AXIS_WIDTH * (math.log2(float(ratio)) - first) / (last - first))

    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 10}" '
        f'width="{WIDTH}" font-family="sans-serif" font-size="13">'
    )
    yield '<rect width="100%" height="100%" fill="white"/>'
    yield label(10, 22, "Kontiki's rate relative to the other broker: median and range")
    for tick in (2.0**exponent for exponent in range(first, last + 1)):
        yield label(position(tick), TOP - 8, f"{tick:g}x", "middle")
        yield f'<path d="M{position(tick)} {TOP}V{bottom}" stroke="#ccc"/>'
    for index, (workload, peer, median, low, high) in enumerate(rows):
        y = TOP + ROW_HEIGHT * index + ROW_HEIGHT // 2
        color = AHEAD if float(median) >= 1 else BEHIND
        yield label(10, y + 4, workload) + label(AXIS_LEFT - 10, y + 4, peer, "end")
        bar = f"M{position(1)} {y}H{position(median)}"
        yield f'<path d="{bar}" stroke="{color}" stroke-width="14"/>'
        yield f'<path d="M{position(low)} {y}H{position(high)}" stroke="black"/>'
    yield "</svg>"
