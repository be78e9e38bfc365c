"""This module draws the capacities as a bar chart in SVG."""

from collections.abc import Mapping, Sequence

from bench.ratios import Ratio

TITLE = "What three machines carry, as a multiple of one MariaDB server"
LEGEND = "A bar is the median of the rounds. A thin line runs from the lowest round to the highest."
WIDTH, TOP, ROW, BAR = 760, 84, 21, 15
LEFT, RIGHT = 270, 730
"""The bars lie between these coordinates."""
# The chart has a background of its own, since a page's theme can differ from the browser's.
STYLE = """<style>
svg { color: #1f2933 }
text { font: 14px system-ui, sans-serif; fill: currentColor }
path { stroke: currentColor; fill: none }
.head { font-weight: 600 }
.ground { fill: #fff }
@media (prefers-color-scheme: dark) { svg { color: #e4e7eb } .ground { fill: #1e2129 } }
</style>"""
COLOURS = ("#3d85d8", "#cf7a2a", "#bf9f5c")


def draw(workloads: Sequence[str], systems: Mapping[str, Sequence[Ratio]]) -> str:
    """Return a chart with a group of bars for each workload, and in it a bar for each system."""
    unit = (RIGHT - LEFT) / max(1.1, *(each.highest for row in systems.values() for each in row))
    shapes, y = [], TOP
    for place, workload in enumerate(workloads):
        shapes.append(f'<text class="head" x="16" y="{y + 5}">{workload}</text>')
        for (name, row), colour in zip(systems.items(), COLOURS, strict=True):
            y += ROW
            shapes.append(_bar(name.replace("`", ""), row[place], colour, y, unit))
        y += ROW + 10
    one = round(LEFT + unit)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {y}" width="{WIDTH}" role="img">',
        f"<title>{TITLE}</title>",
        STYLE,
        f'<rect class="ground" width="{WIDTH}" height="{y}" rx="6"/>',
        f'<text class="head" x="16" y="28" style="font-size: 17px">{TITLE}</text>',
        f'<text x="16" y="50">{LEGEND}</text>',
        *shapes,
        f'<path d="M{one} {TOP + 4}V{y - 16}" stroke-dasharray="4 4" opacity=".6"/>',
        f'<text x="{one}" y="{TOP - 2}" text-anchor="middle">one server</text>',
        "</svg>",
    ]
    return "\n".join(lines) + "\n"


def _bar(name: str, capacity: Ratio, colour: str, y: int, unit: float) -> str:
    lowest, highest = (round(LEFT + unit * each) for each in (capacity.lowest, capacity.highest))
    width = round(unit * capacity.value)
    return (
        f'<text x="16" y="{y + 5}" style="font-size: 13px">{name}</text>'
        f'<text class="head" x="{LEFT - 8}" y="{y + 5}" text-anchor="end">{capacity.value:.2f}</text>'
        f'<rect x="{LEFT}" y="{y - BAR / 2}" width="{width}" height="{BAR}" fill="{colour}"/>'
        f'<path d="M{lowest} {y - 3}v6m0 -3H{highest}m0 -3v6"/>'
    )
