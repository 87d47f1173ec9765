"""Runs the code blocks of the manual."""

import re
from pathlib import Path

import highwater

DEVELOP = Path(__file__).absolute().parents[3] / "docs/develop"


def run_blocks(page, *words, **names):
    """Run the Python block that contains each word, with the given globals. Return the globals."""
    blocks = re.findall(r"```python\n(.*?)```", (DEVELOP / page).read_text(), re.S)
    names["highwater"] = highwater
    for word in words:
        [block] = [each for each in blocks if word in each]
        exec(block, names)
    return names
