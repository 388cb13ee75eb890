"""Finds which part of a value pydantic has written at each place of its JSON."""

import dataclasses
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from pydantic import BaseModel, RootModel
from pydantic_core import to_jsonable_python

Path = tuple[str | int, ...]


def objects_in(value: Any, plain: Any, path: Path = ()) -> Iterator[tuple[Path, Any, Any]]:
    """Yields each object in a value's JSON with its source, or with `None` if that is unknown."""
    while isinstance(value, RootModel):
        value = value.root
    if isinstance(plain, dict):
        yield path, value, plain
        members = _members(value)
        for name, part in list(plain.items()):
            yield from objects_in(members.get(name), part, (*path, name))
    elif isinstance(plain, list):
        is_known = isinstance(value, Collection) and len(value) == len(plain)
        for index, item in enumerate(value if is_known else [None] * len(plain)):
            yield from objects_in(item, plain[index], (*path, index))


def is_record(value: Any) -> bool:
    """True for an instance of a model or a dataclass."""
    return isinstance(value, BaseModel) or dataclasses.is_dataclass(value)


def part_at(plain: Any, path: Collection[str | int]) -> Any:
    """Returns `None` if the JSON has no such place."""
    try:
        for step in path:
            plain = plain[step]
    except (LookupError, TypeError):
        return None
    return plain


def _members(value: Any) -> dict[str, Any]:
    """The members of a dict, a model or a dataclass, by their names in JSON."""
    if isinstance(value, Mapping):
        names = to_jsonable_python(dict.fromkeys(value), bytes_mode="base64", fallback=str)
        return dict(zip(names, value.values(), strict=False))
    if not is_record(value):
        return {}
    fields = getattr(value, "__pydantic_fields__", None) or dict.fromkeys(
        getattr(value, "__dataclass_fields__", ())
    )
    return {
        (field and field.serialization_alias) or name: getattr(value, name, None)
        for name, field in fields.items()
    }
