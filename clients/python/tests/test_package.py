"""The package's structure."""

import ast
import graphlib
import importlib.util
import inspect
import re
import subprocess
import sys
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


def public_names():
    """Yield each public module, what it exports, and the methods and properties that its classes get from us."""
    kits = ".testing", ".testing.django", ".testing.sqlalchemy"
    for suffix in "", ".celery", ".dbapi", ".django", ".sqlalchemy", *kits:
        module = importlib.import_module(f"highwater{suffix}")
        yield module.__name__, module
        for name in module.__all__:
            value = getattr(module, name)
            yield f"{module.__name__}.{name}", value
            for base in getattr(value, "__mro__", ()):
                for key, member in vars(base).items() if base.__module__.startswith("highwater") else ():
                    is_public = not key.startswith("_") or key == "__init__" and name.endswith("Client")
                    if is_public and (inspect.isfunction(member) or isinstance(member, property)):
                        yield f"{name}.{key}", member


class Package(unittest.TestCase):
    def test_there_is_no_import_cycle(self):
        graph = {module: set(imported_by(module)) for module in MODULES}
        self.assertEqual(set(graphlib.TopologicalSorter(graph).static_order()), set(MODULES))

    def test_sqlalchemy_1_is_left_alone_and_its_helpers_are_refused(self):
        program = """import sqlalchemy; sqlalchemy.__version__ = "1.4.54"
import highwater; print("imported")
import highwater.sqlalchemy"""
        result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
        self.assertEqual(result.stdout, "imported\n")
        self.assertIn("ImportError: highwater.sqlalchemy requires SQLAlchemy 2.0 or later, not 1.4.54", result.stderr)

    def test_public_names_have_docstrings_that_name_each_parameter(self):
        missing = []
        for name, value in public_names():
            text = value.__doc__ or ""
            parameters = inspect.signature(value).parameters if "Args:" in text else ()
            missing += [] if text else [name]
            missing += [f"{name}({each})" for each in parameters if each != "self" and f"{each}:" not in text]
        self.assertEqual(missing, [])

    def test_nothing_reads_the_call_stack_or_a_private_attribute_with_a_default(self):
        guesses = re.compile(r"""currentframe|_getframe|f_back|sys\.exception|[gh]\w+attr\([^,]+, "_(?!_|highwater)""")
        self.assertEqual([module for module, path in MODULES.items() if guesses.search(path.read_text())], [])
