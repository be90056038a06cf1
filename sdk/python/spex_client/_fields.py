"""Fits the data and the metadata of a step into the limits of Spex."""

from dataclasses import dataclass
from typing import Any

from ._signals import reraise_if_from_signal
from ._values import is_name, own_text, text, utf8

# This field names the fields that were left out. Spex leaves the rules that read them unchecked.
DROPPED = "__dropped__"
ANY_FIELD = "*"
MAX_DROPPED_BYTES = 128


@dataclass(frozen=True, slots=True)
class Limits:
    """What Spex takes for an option. Names count as bytes too."""

    option: str
    fields: int
    size: int


DATA = Limits("data", 16, 1 << 10)
META = Limits("meta", 64, 8 << 10)


def fields_of(values: object, limits: Limits, losses: list[str]) -> dict[str, str]:
    """Return the fields that Spex takes, and add a text to `losses` for each other field."""
    mapping: Any = values
    try:
        fields = {name: own_text(value) for name, value in mapping.items() if value is not None}
        names = "".join(fields)
        fits = len(fields) <= limits.fields and len((names + "".join(fields.values())).encode()) <= limits.size
        if fits and names.isprintable() and "" not in fields:
            return fields
    except Exception as error:  # the slow way finds the field that is to blame
        reraise_if_from_signal(error)
    try:
        items = [(name, value) for name, value in mapping.items() if value is not None]
    except Exception as error:
        reraise_if_from_signal(error)
        losses.append(f"{limits.option}: give a mapping")
        return _marker([ANY_FIELD])
    return _fit(items, limits, losses)


def _fit(items: list[tuple[object, object]], limits: Limits, losses: list[str]) -> dict[str, str]:
    fields: dict[str, str] = {}
    dropped: list[str] = []
    for key, value in items:
        name = ANY_FIELD
        try:
            name = _name_of(key, limits)
            fields[name] = utf8(own_text(value)).decode()
        except Exception as error:
            reraise_if_from_signal(error)
            dropped.append(name)
            losses.append(f"{limits.option} field {name[:60]!r}: give a name of one line, and a value of valid text")

    size = _size_of(fields)
    for name in sorted(fields, key=lambda name: (-_size_of({name: fields[name]}), name)):
        marker = _marker(dropped)
        if len(fields) + len(marker) <= limits.fields and size + _size_of(marker) <= limits.size:
            break
        size -= _size_of({name: fields.pop(name)})
        dropped.append(name)
        losses.append(f"{limits.option} field {name[:60]!r}: keep to {limits.fields} fields and {limits.size} bytes")
    if dropped and (DROPPED in fields or DROPPED in dropped):  # the caller's own list is lost
        dropped.append(ANY_FIELD)
    return fields | _marker(dropped)


def _name_of(key: object, limits: Limits) -> str:
    if isinstance(key, bytes):
        key = key.decode()
    name = "null" if key is None else text(key)
    if not is_name(name, limits.size):
        raise ValueError("Spex refuses the name")
    return name


def _size_of(fields: dict[str, str]) -> int:
    return sum(len(utf8(name)) + len(utf8(value)) for name, value in fields.items())


def _marker(dropped: list[str]) -> dict[str, str]:
    if not dropped:
        return {}
    if len(dropped) > MAX_DROPPED_BYTES or any(name == ANY_FIELD or "," in name for name in dropped):
        return {DROPPED: ANY_FIELD}
    names = ",".join(sorted(dropped))
    return {DROPPED: names if len(utf8(names)) <= MAX_DROPPED_BYTES else ANY_FIELD}
