"""Parses what a handler gets, so that a default such as `uuid4` has one value in all executions."""

import contextlib
import copy
import hashlib
import itertools
from collections import Counter
from functools import partial
from typing import Any

from pydantic import ValidationError

from .effects import run_effect
from .errors import FinalError
from .execution import Execution, enclosing_effect
from .fields import added_fields, field_names
from .keys import Keys
from .parts import part_at
from .values import adapter, encode, factories, from_json, write

EFFECT = "plexus.defaults"


class Defaults:
    """Records the defaults that factories make as an effect, and adds them to the parsed JSON."""

    def __init__(self, execution: Execution, keys: Keys) -> None:
        self._record = partial(run_effect, execution, keys)
        self._counts: Counter[str] = Counter()

    async def parse(self, kind: Any, plain: Any, *source: Any) -> Any:
        """`source` says where the JSON comes from, in the same way in every execution."""
        value = from_json(kind, plain)
        if not factories(kind):
            return value
        name = encode([source, enclosing_effect()])
        self._counts[name] += 1
        # The label is a hash, because a source may be personal.
        label = hashlib.blake2b(f"{name} {self._counts[name]}".encode(), digest_size=8).hexdigest()
        # A deploy may add a field that the first record lacks, and that gets the next record.
        for number in itertools.count():
            made = _made(kind, plain, value)
            if not made or not _can_fill(kind, plain, made):
                break
            plain = _filled(plain, await self._record([EFFECT, label, number], _giving(made)))
            value = from_json(kind, plain)
        return from_json(kind, plain)  # `_made` has used up the iterators of `value`


def _giving(made: list[Any]) -> Any:
    return lambda _key: made


def _made(kind: Any, plain: Any, value: Any) -> list[Any]:
    aliases = field_names(adapter(kind).core_schema)
    return list(added_fields(factories(kind), plain, write(kind, value), aliases))


def _filled(plain: Any, made: list[Any]) -> Any:
    plain = copy.deepcopy(plain)
    for (*outer, name), value in made:
        if isinstance(holder := part_at(plain, outer), dict):
            holder.setdefault(name, value)
    return plain


def _can_fill(kind: Any, plain: Any, made: list[Any]) -> bool:
    """False if validators would change the defaults. Raises `FinalError` if those also vary."""
    with contextlib.suppress(ValidationError):
        if _made(kind, plain, from_json(kind, _filled(plain, made))) == made:
            return True
    if _made(kind, plain, from_json(kind, plain)) == made:
        return False
    names = ", ".join(dict.fromkeys(path[-1] for path, _ in made))
    raise FinalError(
        f"The default of {names} would differ between executions, because its model does not read "
        "it back unchanged. Let the factory return the field's type, or use an effect."
    )
