"""Keeps the fields of a stored value that a newer version of its model has written."""

import copy
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from pydantic import BaseModel

from .contracts import State
from .parts import Path, objects_in, part_at
from .values import from_json, to_json, write

# A model holds its newer fields under this key of its `__dict__`. `model_copy` copies that, and
# `==`, `repr` and `model_dump` ignore it, which they would not do for pydantic's extra fields.
NEWER = "_plexus_newer"

log = logging.getLogger("plexus")


def apply_update(state: State[Any], stored: Any, change: Callable[[Any], Any]) -> Any:
    """Returns the JSON of the changed value. Each newer field stays with its own object."""
    kind, what = state.model, f"the value of {state.name}"
    if stored is None:
        return to_json(change(None), what, kind)
    known = from_json(kind, stored)
    try:
        old = from_json(kind, stored, extra="allow")
    except AttributeError as error:
        raise TypeError(
            f"An update would erase a newer field of {state.name}, which a dataclass with slots "
            f"cannot hold. Remove slots=True. ({error})"
        ) from None
    before = write(kind, old)
    for _, part, _ in objects_in(old, before):
        _hide_extras(part)
    keys = {key for _, _, plain in objects_in(None, stored) for key in plain}
    newer = _restore(old, before, keys)
    if not newer:
        return to_json(change(known), what, kind)

    after = to_json(new := change(old), what, kind)
    meant = copy.deepcopy(after)
    # Each option of a union has its own fields.
    is_same_option = type(from_json(kind, after)) is type(old)
    kept = _restore(new, after, {str(path[-1]) for path in newer})
    for path in newer:
        if len(path) == 1 and is_same_option and path[0] not in after:
            after[path[0]] = before[path[0]]
            kept.append(path)
    _drop_older(kind, meant, after, kept)
    fewer = Counter(path[-1] for path in newer) - Counter(path[-1] for path in kept)
    lost = [one for one in newer if one[-1] in fewer and one not in kept]
    if lost := [one for one in lost if _is_erased(one, before, after)]:
        log.warning(
            "State %s: an update erases the field %s, which the model of this process does not "
            "know. Change an inner object in place, or copy it with model_copy or copy.copy.",
            state.name,
            ", ".join(".".join(map(str, path)) for path in lost),
        )
    return after


def _drop_older(kind: Any, meant: Any, after: Any, kept: list[Path]) -> None:
    """Removes a field that a validator reads, such as a former name: it would undo the update."""
    expected = write(kind, from_json(kind, meant))
    if write(kind, from_json(kind, after)) == expected:
        return
    if write(kind, from_json(kind, meant)) != expected:
        return  # two parses always differ, as with a validator that sets the time
    for *outer, name in kept:
        tried = copy.deepcopy(meant)
        part_at(tried, outer)[name] = part_at(after, outer)[name]
        if write(kind, from_json(kind, tried)) != expected:
            del part_at(after, outer)[name]


def _hide_extras(part: Any) -> None:
    if isinstance(part, BaseModel) and part.model_config.get("extra") != "allow":
        extras = vars(part)[NEWER] = part.model_extra or {}
        object.__setattr__(part, "__pydantic_extra__", None)
        part.model_fields_set.difference_update(extras.keys() - type(part).model_fields.keys())


def _restore(value: Any, written: Any, names: set[str]) -> list[Path]:
    """Adds the newer fields with these names to a value's JSON, and returns their paths."""
    added: list[Path] = []
    for path, part, plain in list(objects_in(value, written)):
        for name, one in _undeclared(part).items():
            if name in names and name not in plain:
                plain[name] = one
                added.append((*path, name))
    return added


def _undeclared(part: Any) -> Mapping[Any, Any]:
    """The members that may be newer fields. A dict has them among its declared ones."""
    if isinstance(part, BaseModel):
        return dict(vars(part).get(NEWER, {}))
    if fields := getattr(part, "__dataclass_fields__", None):
        own = getattr(part, "__dict__", {})
        return {name: one for name, one in own.items() if name not in fields}
    return part if isinstance(part, Mapping) else {}


def _is_erased(path: Path, before: Any, after: Any) -> bool:
    """False if the update has removed what held the field, so that the field is rightly gone."""
    for step in path[:-1]:
        if isinstance(before, list) and isinstance(after, list) and len(after) < len(before):
            return False
        before, after = before[step], part_at(after, [step])
    return len(path) > 1 and isinstance(after, dict)
