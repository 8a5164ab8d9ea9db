"""The filter to_toml, which ansible-core lacks."""

import json
import re
from collections.abc import Mapping


def _key(name):
    name = str(name)
    return name if re.fullmatch(r"[A-Za-z0-9_-]+", name) else _value(name)


def _value(value):
    # JSON's strings, numbers, booleans and arrays are valid TOML, except for escaped surrogate pairs.
    return json.dumps(value, ensure_ascii=False, default=str)


def to_toml(table, path=()):
    """Returns a dictionary as TOML. Keys whose value is null are omitted."""
    text = subtables = ""
    for name, value in table.items():
        if isinstance(value, Mapping):
            subtables += to_toml(value, path + (_key(name),))
        elif value is not None:
            text += "%s = %s\n" % (_key(name), _value(value))

    if text and path:
        text = "\n[%s]\n%s" % (".".join(path), text)
    return text + subtables


class FilterModule:
    def filters(self):
        return {"to_toml": to_toml}
