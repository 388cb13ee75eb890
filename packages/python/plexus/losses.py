"""Refuses the types and values that pydantic's JSON would change without an error."""

from collections.abc import Mapping
from typing import Any

from pydantic import Secret, SecretBytes, SecretStr, TypeAdapter

from .errors import FinalError

MASK = '"**********"'
SECRET = "pydantic writes a secret as asterisks. Use str, or read the secret where it is needed."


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


def _check_names(name: str, field: dict[str, Any], config: dict[str, Any]) -> None:
    alias = field.get("validation_alias", name)  # a name, a path, or a list of paths
    paths = [[alias]] if isinstance(alias, str) else [alias, *alias]
    if config.get("validate_by_name") or config.get("populate_by_name"):
        paths.append([name])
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


def _has_secret(value: Any) -> bool:
    if isinstance(value, Mapping):
        value = [*value, *value.values()]
    if isinstance(value, list | tuple | set | frozenset):
        return any(map(_has_secret, value))
    return isinstance(value, Secret | SecretStr | SecretBytes)
