"""The package's structure."""

import ast
import graphlib
import importlib.util
import re
import unittest
from pathlib import Path

import highwater

SOURCE = Path(highwater.__file__).parent
MODULES = {".".join(path.relative_to(SOURCE.parent).with_suffix("").parts): path for path in SOURCE.rglob("*.py")}


def imported_by(module):
    """Include the imports inside functions."""
    for node in ast.walk(ast.parse(MODULES[module].read_text())):
        if isinstance(node, ast.ImportFrom) and node.level:
            base = importlib.util.resolve_name("." * node.level + (node.module or ""), module.rpartition(".")[0])
            for alias in node.names:
                names = f"{base}.{alias.name}", f"{base}.{alias.name}.__init__", base, f"{base}.__init__"
                yield next(name for name in names if name in MODULES)


class Package(unittest.TestCase):
    def test_there_is_no_import_cycle(self):
        graph = {module: set(imported_by(module)) for module in MODULES}
        self.assertEqual(set(graphlib.TopologicalSorter(graph).static_order()), set(MODULES))

    def test_nothing_reads_the_call_stack_or_a_private_attribute_with_a_default(self):
        guesses = re.compile(r"""currentframe|_getframe|f_back|sys\.exception|[gh]\w+attr\([^,]+, "_(?!_|highwater)""")
        self.assertEqual([module for module, path in MODULES.items() if guesses.search(path.read_text())], [])
