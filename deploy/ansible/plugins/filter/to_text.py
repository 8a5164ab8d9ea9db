"""The filter to_text, which turns the inventory's values into what a file needs. Its errors show no value, which could be a password."""

import re
from collections.abc import Mapping
from datetime import date

from ansible.errors import AnsibleFilterError

# From Cyrus's lib/imapoptions, and split_wildmats in lib/wildmat.c. Spaces separate all other lists.
CYRUS_SEPARATORS = {r"autocreate_\w+folders$": "|", r"(sql_hostnames|tls_server_cert|tls_server_key|httpallowcors)$": ",", r"_ciphers$": ":"}


def _word(value, numbers=True):
    # YAML reads 027 as 23, and 3.10 as 3.1. What was typed is lost.
    if isinstance(value, (type(None), bool, float, date, bytes, list, set, Mapping)) or isinstance(value, int) and not numbers:
        raise ValueError("must be text; put it in quotes")
    return str(value)  # this also decrypts a value from Ansible Vault


def _cyrus(name, value):
    if isinstance(value, list):
        separator = next((s for pattern, s in CYRUS_SEPARATORS.items() if re.search(pattern, name.lower())), " ")
        if any(separator in _word(item) for item in value):
            raise ValueError("has an item that contains its separator, %r" % separator)
        value = separator.join(map(_word, value))

    text = _word(int(value) if isinstance(value, bool) else value, not re.search(r"(?i)(umask|passw(or)?d|secrets)$", name)).strip()
    if re.search(r"[\r\n]|\\$", text):
        raise ValueError("must be one line, without a backslash at its end")
    return text


def _postfix(name, value):
    if isinstance(value, bool):
        return "yes" if value else "no"
    return " ".join((", ".join(map(_word, value)) if isinstance(value, list) else _word(value)).split())


FORMS = {"cyrus": _cyrus, "postfix": _postfix, "word": lambda _, value: _word(value), "secret": lambda _, value: _word(value, False)}


def to_text(settings, form, variable):
    """Returns the settings with text as values. No value becomes the empty text."""
    if not isinstance(settings or {}, Mapping):
        raise AnsibleFilterError("%s must consist of names and values." % variable)

    texts = {}
    for name, value in (settings or {}).items():
        if not re.fullmatch(r"[\w.@-]+", str(name)):  # as in {password:secret}, without a space
            raise AnsibleFilterError("In %s, the name that starts with %r is invalid." % (variable, re.match(r"[\w.@-]*", str(name))[0]))
        try:
            texts[str(name)] = "" if value is None else FORMS[form](str(name), value)
        except ValueError as mistake:
            raise AnsibleFilterError("In %s, %s %s." % (variable, name, mistake)) from None
    return texts


class FilterModule:
    def filters(self):
        return {"to_text": to_text}
