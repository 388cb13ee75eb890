"""Finds the fields that parsing adds to a value, such as those of a `default_factory`."""

from collections.abc import Iterator
from typing import Any, get_origin

from .losses import paths_of
from .parts import Path

EMPTY = (list, dict, set, frozenset, tuple)

Names = dict[str, set[Any]]
"""For the name under which a field is written, the names under which it is read."""


def field_names(schema: Any, *, only_factories: bool = False) -> Names:
    """The fields in a core schema. A factory that makes an empty collection does not count."""
    found: Names = {}
    for name, field, config in fields_in(schema, {}):
        factory = field["schema"].get("default_factory")
        if not only_factories or (factory and (get_origin(factory) or factory) not in EMPTY):
            paths = [one for one in paths_of(name, field, config) if isinstance(one, list)]
            names = found.setdefault(field.get("serialization_alias", name), set())
            names.update(one[0] for one in paths if isinstance(one[0], str))
    return found


def fields_in(node: Any, config: Any) -> Iterator[tuple[str, Any, Any]]:
    """Yields the name, the schema and the config of each field in a core schema."""
    if isinstance(node, dict) and isinstance(node.get("type"), str):
        config = node.get("config", config) or {}
        if node["type"] == "dataclass-field":
            yield node["name"], node, config
        elif node["type"] in ("model-fields", "typed-dict"):
            yield from ((name, field, config) for name, field in node["fields"].items())
        node = [one for name, one in node.items() if name not in ("metadata", "default")]
    if isinstance(node, dict | list | tuple):
        for one in node.values() if isinstance(node, dict) else node:
            yield from fields_in(one, config)


def classes_in(node: Any) -> Iterator[type]:
    """Yields the models and dataclasses in a core schema."""
    if isinstance(node, dict) and node.get("type") in ("model", "dataclass") and "cls" in node:
        yield node["cls"]
    if isinstance(node, dict | list | tuple):
        for one in node.values() if isinstance(node, dict) else node:
            yield from classes_in(one)


def added_fields(
    names: Names, given: Any, written: Any, aliases: Names | None = None, path: Path = ()
) -> Iterator[tuple[Path, Any]]:
    """Compares JSON with the JSON of its parse, and yields those of the fields that are new.

    With `aliases`, it also looks inside a field that is given under another of its names.
    """
    if isinstance(given, list) and isinstance(written, list):
        for index, pair in enumerate(zip(given, written, strict=False)):
            yield from added_fields(names, pair[0], pair[1], aliases, (*path, index))
    elif isinstance(given, dict) and isinstance(written, dict):
        for name, part in written.items():
            if found := [one for one in (name, *(aliases or {}).get(name, ())) if one in given]:
                yield from added_fields(names, given[found[0]], part, aliases, (*path, found[0]))
            elif name in names and names[name].isdisjoint(given):
                yield (*path, name), part
