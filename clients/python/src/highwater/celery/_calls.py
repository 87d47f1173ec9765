"""What a job's arguments determine: its resource, and which other jobs are the same."""

import hashlib
import inspect
import pickle
from annotationlib import Format
from collections.abc import Callable
from inspect import BoundArguments, Parameter
from string import Formatter
from typing import Any

from kombu.utils.json import dumps

from .. import _arguments
from .._errors import BadRequest

_VARIADIC = Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD
_NAMED = Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Return a function's signature, even if an annotation names a type that is imported only for type checkers."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def check_resource(task: Any) -> None:
    """Raise BadRequest if the task's `resource` option would fail every job."""
    # A property is not checked, because it may need a running job.
    if isinstance(inspect.getattr_static(task, "resource", None), property):
        return
    given, signature = _given(task), signature_of(task.run)
    expected = f"the arguments of {task.name}, which are ({', '.join(signature.parameters)})"
    if isinstance(given, str):
        for field in _fields(given):
            if field not in signature.parameters:
                raise BadRequest(f"resource has {{{field}}}, but a field must be one of {expected}; or give a function")
        _arguments.name("resource", given.format_map(dict.fromkeys(signature.parameters, "field")))
    elif not callable(given):
        raise BadRequest(f"resource must be a name, or a function of {expected}; not {type(given).__name__}")
    elif not any(each.kind in _VARIADIC for each in signature.parameters.values()):
        example: Any = dict.fromkeys(signature.parameters)
        args, kwargs = _passed(given, BoundArguments(signature, example))
        try:
            signature_of(given).bind(*args, **kwargs)
        except TypeError as error:
            raise BadRequest(f"resource must be a function of {expected}: {error}") from None


def resource(task: Any, call: BoundArguments) -> str:
    given = _given(task)
    if isinstance(given, str):
        segments = {field: _arguments.name_segment(str(call.arguments[field])) for field in _fields(given)}
        return given.format_map(segments)
    args, kwargs = _passed(given, call)
    return _arguments.name("resource", given(*args, **kwargs))


def fingerprint(task: Any, call: BoundArguments) -> str:
    """Return a name segment that only calls with the same arguments share."""

    def encodable(name: str, value: object) -> object:
        try:
            dumps(value)  # type: ignore[no-untyped-call]
        except TypeError:
            # A value that JSON cannot encode is the parameter's default, or arrived through pickle. Represent a default
            # by None, and any other value by its pickled bytes.
            is_default = value is call.signature.parameters[name].default
            return {"highwater_object": None if is_default else pickle.dumps(value).hex()}
        return value

    arguments = {name: encodable(name, value) for name, value in call.arguments.items()}
    return hashlib.sha256(dumps([task.name, arguments]).encode()).hexdigest()[:32]  # type: ignore[no-untyped-call]


def _given(task: Any) -> Any:
    """Return the task's `resource` option.

    app.task stores its options as attributes of a class. A function is therefore read from the class itself, because
    reading it from the task would bind it as a method.
    """
    options = vars(type(task))
    if options.get("_decorated") and inspect.isfunction(options.get("resource")):
        return options["resource"]
    return getattr(task, "resource", None)


def _fields(template: str) -> list[str]:
    try:
        return [field for _, field, _, _ in Formatter().parse(template) if field is not None]
    except ValueError as error:
        raise BadRequest(f"resource must be a name with fields such as {{id}}, not {template!r}: {error}") from None


def _passed(function: Callable[..., str], call: BoundArguments) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return the arguments for a resource function.

    A function that uses the task's parameter names gets the arguments that it names. Any other function gets the same
    arguments as the task.
    """
    named = {k: v for k, v in call.arguments.items() if call.signature.parameters[k].kind not in _VARIADIC}
    passed: dict[str, Any] = {}
    for name, parameter in signature_of(function).parameters.items():
        if parameter.kind is Parameter.VAR_KEYWORD:
            passed |= named | call.kwargs
        elif parameter.kind in _NAMED and name in named:
            passed[name] = named[name]
        else:
            return call.args, call.kwargs
    return (), passed
