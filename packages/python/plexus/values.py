"""Converts between Python's values and the JSON of the protocol."""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from functools import cache
from typing import Any, NewType, cast

from pydantic import ConfigDict, TypeAdapter
from pydantic_core import to_jsonable_python

from .errors import FinalError
from .losses import check_schema, check_value

Key = str | Sequence[Any]
"""Names a step: a name, or a name and ids, such as `["refund", order]`."""
Duration = timedelta | str
"""A `timedelta`, or a text such as `"4h"`."""

# Python counts these in seconds and the host in milliseconds, so a bare number is refused.
DURATIONS = {
    *("timeout", "expires", "remind", "duration", "keep", "dedupe", "delete_unhandled_after"),
    *("ttl", "ack_wait", "wait", "first", "max", "per", "debounce", "quiet", "at_most", "time"),
}

encode = json.JSONEncoder(allow_nan=False, separators=(",", ":")).encode


def _checked(kind: Any) -> TypeAdapter[Any]:
    """Raises `FinalError` for a type that cannot read what it writes."""
    found: TypeAdapter[Any] = TypeAdapter(kind)
    check_schema(found.core_schema)
    return found


adapter: Callable[[Any], TypeAdapter[Any]] = cache(_checked)


def to_json(value: Any, what: str) -> Any:
    """Returns plain JSON data. Raises `FinalError` for NaN and whatever else JSON cannot hold."""
    try:
        plain = to_jsonable_python(value, bytes_mode="base64")
        check_value(value, encode(plain))
    except Exception as error:
        raise FinalError(f"JSON cannot hold {what}: {error}") from error
    return plain


def from_json(kind: Any, plain: Any) -> Any:
    """Validates as JSON, in which a strict model also takes a text for a date."""
    return plain if kind is Any else _reader(kind).validate_json(encode(plain))


@cache
def _reader(kind: Any) -> TypeAdapter[Any]:
    """Reads bytes as `to_json` writes them: in base64, except in a model, which has its own way."""
    adapter(kind)
    # An adapter takes no config for a model or a dataclass, but does for another name of it.
    return TypeAdapter(
        cast(Any, NewType("Value", kind)), config=ConfigDict(val_json_bytes="base64")
    )


def key_of(key: Key) -> list[Any]:
    return [key] if isinstance(key, str) else list(to_json(key, "the key"))


def options_of(options: Mapping[str, Any]) -> dict[str, Any]:
    """Gives options their names and units of TypeScript, and drops those that are `None`."""
    return {_camel(name): _option(name, one) for name, one in options.items() if one is not None}


def _camel(name: str) -> str:
    return re.sub(r"_(.?)", lambda match: match[1].upper(), name)


def _option(name: str, value: Any) -> Any:
    if isinstance(value, timedelta):
        return round(value / timedelta(milliseconds=1))
    if name in DURATIONS and isinstance(value, int | float):
        raise FinalError(f"The number in {name} has no unit. Write timedelta(seconds={value}).")
    # `where` has the names of the user's fields, and the `time` of `from_` is no duration.
    if isinstance(value, Mapping) and name not in ("where", "from_"):
        return options_of(value)
    return to_json(value, f"the option {name}")
