"""Converts between Python's values and the JSON of the protocol."""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import make_dataclass
from datetime import timedelta
from functools import cache
from typing import Any, NewType, cast

from pydantic import ConfigDict, TypeAdapter, ValidationError
from pydantic_core import (
    CoreConfig,
    PydanticSerializationError,
    SchemaSerializer,
    to_jsonable_python,
)

from .errors import Error, FinalError
from .fields import Names, added_fields, classes_in, field_names, fields_in
from .losses import check_order, check_schema, check_value
from .parts import objects_in, part_at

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


@cache
def factories(kind: Any) -> Names:
    return field_names(adapter(kind).core_schema, only_factories=True)


def to_json(
    value: Any, what: str, kind: Any = Any, *, code: str = "INVALID_INPUT", fills: bool = True
) -> Any:
    """Returns plain JSON data with only the fields of the declared type.

    A value of another type, such as a dict for a model, is parsed first, and gets the defaults if
    `fills` is true. Raises `Error` with the code if it does not parse, and `FinalError` for NaN and
    whatever else would not arrive unchanged.
    """
    plain = exact_json(value := rereadable(value), what, kind)
    if needs_parsing(kind, value, plain):
        if problem := problem_in(kind, plain):
            raise Error(code, f"The type of {what} refuses it: {problem}")
        source, given, value = value, plain, from_json(kind, plain)
        plain = write(kind, value, round_trip=not fills)
        _keep_validated(kind, source, given, plain)
        if not fills:
            names = field_names(adapter(kind).core_schema)
            for (*outer, name), _ in list(added_fields(names, given, plain)):
                del part_at(plain, outer)[name]
    check_order(value, plain, what)
    return plain


def rereadable(value: Any) -> Any:
    """Turns an iterator into a list, because the first write would use it up."""
    return list(value) if isinstance(value, Iterator) else value


def needs_parsing(kind: Any, value: Any, plain: Any) -> bool:
    """False for instances of the declared models, also with a loose default such as `()`."""
    if _fits(kind, value):
        return False
    sources = [source for _, source, _ in objects_in(value, plain)]
    return not sources or not all(type(one) in _classes(kind) for one in sources)


def _keep_validated(kind: Any, value: Any, given: Any, written: Any) -> None:
    """Puts back the simple fields of instances, which a second validation may have changed."""
    for path, source, fields in objects_in(value, given):
        if isinstance(source, _classes(kind)) and isinstance(
            holder := part_at(written, path), dict
        ):
            for name in holder.keys() & fields.keys():
                if not any(objects_in(None, fields[name])):
                    holder[name] = fields[name]


@cache
def _classes(kind: Any) -> tuple[type, ...]:
    return tuple(classes_in(adapter(kind).core_schema))


def exact_json(value: Any, what: str, kind: Any = Any) -> Any:
    """Like `write`, but raises `FinalError` for NaN and whatever else JSON cannot hold."""
    try:
        plain = write(kind, value)
        check_value(value, encode(plain))
    except Exception as error:
        raise FinalError(f"JSON cannot hold {what}: {error}") from error
    return plain


def write(kind: Any, value: Any, **options: Any) -> Any:
    """Writes a value by the type. A part of another type is written by its own class."""
    if kind is Any:
        return to_jsonable_python(value, bytes_mode="base64")
    options = {"mode": "json", "by_alias": True, "warnings": False, **options}
    box, serializer = _writer(kind)
    return serializer.to_python(box(value), **options)["value"]


def _fits(kind: Any, value: Any) -> bool:
    """True if `write` finds the declared type in each part of the value."""
    try:
        if kind is not Any:
            write(kind, value, warnings="error")
    except PydanticSerializationError:
        return False
    return True


def from_json(kind: Any, plain: Any, **options: Any) -> Any:
    """Validates as JSON, in which a strict model also takes a text for a date."""
    return plain if kind is Any else _reader(kind).validate_json(encode(plain), **options)


def problem_in(kind: Any, plain: Any) -> str | None:
    """Says why JSON does not parse. Unlike pydantic's error, this does not quote the value."""
    try:
        from_json(kind, plain)
    except ValidationError as error:
        return "; ".join(" ".join((*map(str, one["loc"]), one["msg"])) for one in error.errors())
    return None


@cache
def _reader(kind: Any) -> TypeAdapter[Any]:
    """Reads bytes as `write` writes them: in base64, except in a model, which has its own way."""
    adapter(kind)
    # An adapter takes no config for a model or a dataclass, but does for another name of it.
    config = ConfigDict(val_json_bytes="base64", ser_json_bytes="base64")
    return TypeAdapter(cast(Any, NewType("Value", kind)), config=config)


@cache
def _writer(kind: Any) -> tuple[type, SchemaSerializer]:
    """Returns a dataclass for one value of the type, which carries the config, and its serializer.

    The serializer's own config reaches into models, and would encode their `Base64Bytes` twice.
    """
    box = make_dataclass("Box", [("value", NewType("Value", kind))])
    schema = _reader(box).core_schema
    is_base64 = all(
        config.get("ser_json_bytes") == "base64" for *_, config in fields_in(schema, {})
    )
    own = CoreConfig(ser_json_bytes="base64" if is_base64 else "utf8", ser_json_inf_nan="constants")
    return box, SchemaSerializer(schema, own)


def key_of(key: Key) -> list[Any]:
    return [key] if isinstance(key, str) else list(exact_json(key, "the key"))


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
    return exact_json(value, f"the option {name}")
