"""The filter cyrus_namespace, which returns murderd's [namespace] for the text of an imapd.conf. Its errors show no value."""

import re

from ansible.errors import AnsibleFilterError

# The keys have the names of Cyrus's options. internal/config/cyrusimport has the same rules.
SWITCHES = """altnamespace unixhierarchysep virtdomains crossdomains crossdomains_onlyother username_tolower imapmagicplus
    disable_user_namespace disable_shared_namespace""".split()
TEXTS = """userprefix sharedprefix altprefix deletedprefix defaultdomain calendarprefix addressbookprefix davdriveprefix davnotificationsprefix
    jmapuploadfolder jmapsubmissionfolder jmappushsubscriptionfolder jmapnotificationfolder sieve_folder""".split()


def cyrus_namespace(text):
    lines = re.findall(r"(?m)^[ \t]*([\w@-]+):[ \t]*(.*\S)", re.sub(r"\\\r?\n", "", text.lstrip("\ufeff")))
    options = {name.lower(): value for name, value in lines}
    if "@include" in options or not {"altnamespace", "unixhierarchysep"} <= set(options):  # their defaults changed in Cyrus 3.0
        raise AnsibleFilterError("The file in murder_namespace_from must set altnamespace and unixhierarchysep, and have no @include. "
                                 "Use the output of \"cyr_info conf-all\" on the old server.")

    found = {name: options.get("imap_" + name, options.get(name)) for name in SWITCHES + TEXTS}
    namespace = {name: value for name, value in found.items() if value}
    for name in set(SWITCHES) & set(namespace):
        on = re.match(r"(?i)(1|y|t|on|userid)|0|n|f|off", namespace[name])  # lib/libconfig.c, config_parse_switch
        if not on:
            raise AnsibleFilterError("In the file in murder_namespace_from, %s must be yes or no." % name)
        namespace[name] = bool(on[1])

    if namespace.get("virtdomains"):
        namespace.setdefault("defaultdomain", "internal")  # Cyrus's default
    elif namespace.get("defaultdomain") == "internal":
        del namespace["defaultdomain"]
    return namespace


class FilterModule:
    def filters(self):
        return {"cyrus_namespace": cyrus_namespace}
