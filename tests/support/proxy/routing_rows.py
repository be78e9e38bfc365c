"""The examples of docs/routing.md, docs/refused.md and routing_examples.md, with what happens to each."""

import re

from tests.support.paths import ROOT

ROUTING, REFUSALS, EXAMPLES = (
    (ROOT / name).read_text(encoding="utf-8")
    for name in ("docs/routing.md", "docs/refused.md", "tests/proxy/routing_examples.md")
)
_HEADING = "\n## Refused for every account\n"
# The tables after the routes describe the results of the proxy's own statements.
ROUTED = ROUTING.partition("\n## Statements for the proxy\n")[0] + EXAMPLES.partition(_HEADING)[0]
REFUSED = REFUSALS.partition(_HEADING)[2].partition("\n## ")[0] + EXAMPLES.partition(_HEADING)[2]
# A row may name similar statements after its example. EXAMPLES has them in full.
_STATEMENT = r"^\| `([^`]+)`[^|]* \|"
_ROUTED_ROW = re.compile(
    rf"{_STATEMENT} (this node|leader|previous|both)(, marked)? \| (.+) \|$", re.MULTILINE
)
_REFUSED_ROW = re.compile(rf"{_STATEMENT} (.+) \|$", re.MULTILINE)
ROWS = [
    *(
        (sql.replace("\\|", "|"), where, bool(yes), why)
        for sql, where, yes, why in _ROUTED_ROW.findall(ROUTED)
    ),
    *((sql.replace("\\|", "|"), "refused", False, why) for sql, why in _REFUSED_ROW.findall(REFUSED)),
]
