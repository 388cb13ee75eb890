"""Refuses the types and values that pydantic or the host would change without an error."""

import re
from collections.abc import Mapping
from typing import Any

from pydantic import Secret, SecretBytes, SecretStr, TypeAdapter

from .errors import FinalError
from .parts import Path, is_record, objects_in

MASK = '"**********"'
SECRET = "pydantic writes a secret as asterisks. Use str, or read the secret where it is needed."
# JavaScript puts such keys, up to the limit, first in an object, in ascending order.
INDEX = re.compile(r"0|[1-9][0-9]{0,9}")
INDEX_LIMIT = 2**32 - 1


def check_schema(node: Any, config: Any = None, is_custom: bool = False) -> None:
    """Walks a core schema. Below a serializer of the user's own, a secret may be written whole."""
    if isinstance(node, dict) and isinstance(node.get("type"), str):
        config = node.get("config", config) or {}
        if writer := node.get("serialization", {}).get("function"):
            is_own = not getattr(writer, "__module__", "").startswith("pydantic.")
            is_custom = is_custom or is_own
            if not is_custom and "secret" in writer.__qualname__.lower():
                raise FinalError(f"{config.get('title', 'A type')} cannot travel: {SECRET}")
        if node["type"] == "dataclass-field":
            _check_names(node["name"], node, config)
        elif node["type"] in ("model-fields", "typed-dict"):
            for name, field in node["fields"].items():
                _check_names(name, field, config)
        node = [one for name, one in node.items() if name not in ("metadata", "default")]
    if isinstance(node, dict | list | tuple):
        for one in node.values() if isinstance(node, dict) else node:
            check_schema(one, config, is_custom)


def paths_of(name: str, field: dict[str, Any], config: dict[str, Any]) -> list[Any]:
    """Has each path from which pydantic reads the field, as a list."""
    alias = field.get("validation_alias", name)  # a name, a path, or a list of paths
    paths = [[alias]] if isinstance(alias, str) else [alias, *alias]
    if config.get("validate_by_name") or config.get("populate_by_name"):
        paths.append([name])
    return paths


def _check_names(name: str, field: dict[str, Any], config: dict[str, Any]) -> None:
    alias, paths = field.get("validation_alias", name), paths_of(name, field, config)
    written = field.get("serialization_alias", name)
    if [written] not in paths and not field.get("serialization_exclude"):
        raise FinalError(
            f"The field {name} of {config.get('title', 'a model')} is written as {written!r} but "
            f"read as {alias!r}, so it would lose its value. Use Field(alias=...) for both."
        )


def check_value(value: Any, text: str) -> None:
    """Finds a secret in a value whose type is not declared. `text` is the value's JSON."""
    if MASK in text and _has_secret(TypeAdapter(Any).dump_python(value)):
        raise ValueError(SECRET)


def check_order(value: Any, plain: Any, what: str) -> None:
    if (path := reordered(value, plain)) is not None:
        place = f" at {'.'.join(map(str, path))}" if path else ""
        raise FinalError(
            f"A dict in {what}{place} would lose its order, because the host puts keys that are "
            "whole numbers first, in ascending order. Send list(the_dict.items()), give the keys a "
            "prefix, or sort them by their number."
        )


def reordered(value: Any, plain: Any) -> Path | None:
    """The place of a dict whose order the host would change. A model's order has no meaning."""
    if not _moves(plain):
        return None
    moved = (one for one in objects_in(value, plain) if _has_moving_keys(one[2]))
    return next((path for path, part, _ in moved if not is_record(part)), None)


def _moves(plain: Any) -> bool:
    if isinstance(plain, dict):
        return _has_moving_keys(plain) or any(map(_moves, plain.values()))
    return isinstance(plain, list) and any(map(_moves, plain))


def _has_moving_keys(plain: dict[str, Any]) -> bool:
    ranks = [min(int(key), INDEX_LIMIT) if INDEX.fullmatch(key) else INDEX_LIMIT for key in plain]
    return ranks != sorted(ranks)


def _has_secret(value: Any) -> bool:
    if isinstance(value, Mapping):
        value = [*value, *value.values()]
    if isinstance(value, list | tuple | set | frozenset):
        return any(map(_has_secret, value))
    return isinstance(value, Secret | SecretStr | SecretBytes)
