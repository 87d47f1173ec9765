"""Runs the code blocks of the manual."""

import re
from pathlib import Path

import highwater

PAGES = Path(__file__).absolute().parents[1]


def run_blocks(page, *words, **names):
    """Run the Python block that contains each word, with the given globals. Return the globals."""
    blocks = re.findall(r"```python\n(.*?)```", (PAGES / page).read_text(), re.S)
    names["highwater"] = highwater
    for word in words:
        [block] = [each for each in blocks if word in each]
        exec(block, names)
    return names
