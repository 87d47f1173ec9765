"""Context managers that, as decorators, refuse a function whose body would run after the block has ended."""

import functools
import inspect
import itertools
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from typing import Any, cast

from ._errors import BadRequest


class Scope[T](AbstractContextManager[T]):
    def __init__(self, create: Callable[[], AbstractContextManager[T]]) -> None:
        self._create = create
        self._manager = create()
        self._entries = itertools.count()

    def __enter__(self) -> T:
        _require_first(self._entries)
        return self._manager.__enter__()

    def __exit__(self, *exception: Any) -> bool | None:
        return self._manager.__exit__(*exception)

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        if inspect.iscoroutinefunction(function) or _is_generator_function(function):
            raise _outlives(function)

        @functools.wraps(function)
        def decorated(*args: Any, **kwargs: Any) -> Any:
            with self._create():
                result = function(*args, **kwargs)
                # Check the result too, because another decorator can hide that the function is async or a generator.
                if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
                    if inspect.iscoroutine(result):
                        result.close()
                    raise _outlives(function)
                return result

        return cast(F, decorated)


class AsyncScope[T](AbstractAsyncContextManager[T]):
    def __init__(self, create: Callable[[], AbstractAsyncContextManager[T]]) -> None:
        self._create = create
        self._manager = create()
        self._entries = itertools.count()

    async def __aenter__(self) -> T:
        _require_first(self._entries)
        return await self._manager.__aenter__()

    async def __aexit__(self, *exception: Any) -> bool | None:
        return await self._manager.__aexit__(*exception)

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        if _is_generator_function(function):
            raise _outlives(function)

        @functools.wraps(function)
        async def decorated(*args: Any, **kwargs: Any) -> Any:
            async with self._create():
                return await function(*args, **kwargs)

        return cast(F, decorated)


def scope[**P, T](generator: Callable[P, Iterator[T]]) -> Callable[P, Scope[T]]:
    """Like contextlib.contextmanager."""
    manager = contextmanager(generator)

    @functools.wraps(generator)
    def create(*args: P.args, **kwargs: P.kwargs) -> Scope[T]:
        return Scope(lambda: manager(*args, **kwargs))

    return create


def async_scope[**P, T](generator: Callable[P, AsyncIterator[T]]) -> Callable[P, AsyncScope[T]]:
    """Like contextlib.asynccontextmanager."""
    manager = asynccontextmanager(generator)

    @functools.wraps(generator)
    def create(*args: P.args, **kwargs: P.kwargs) -> AsyncScope[T]:
        return AsyncScope(lambda: manager(*args, **kwargs))

    return create


def _require_first(entries: Iterator[int]) -> None:
    if next(entries):
        raise BadRequest(
            "the result of hold() or fenced() can be entered only once; call the function again for each with statement"
        )


def _is_generator_function(function: object) -> bool:
    return inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)


def _outlives(function: object) -> BadRequest:
    return BadRequest(
        f"cannot decorate {getattr(function, '__qualname__', function)}: its coroutine or generator would run after "
        "the block has ended; use a with statement inside it, or AsyncClient.hold for a coroutine"
    )
