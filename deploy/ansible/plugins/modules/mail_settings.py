#!/usr/bin/python

DOCUMENTATION = """
module: mail_settings
short_description: Change imapd.conf or main.cf, if Cyrus or Postfix accepts a changed copy
description:
  - Use it with C(no_log), because values can be passwords. Its C(msg) and C(names) contain none.
author: the murder maintainers
options:
  path: {description: imapd.conf or main.cf. Its directory must have cyrus.conf or master.cf., type: path, required: true}
  settings: {description: The result of the filter to_text., type: dict, required: true}
"""

EXAMPLES = """
- name: Set a relay
  murder.cluster.mail_settings: {path: /etc/postfix/main.cf, settings: {relayhost: smtp.example.org}}
"""

import re
import shutil
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

# Cyrus reads these too, but conf-lint does not know them: imap/backend.c, imap/global.c and imap/autocreate.c.
CYRUS_UNLISTED = r"_(password|mechs|client_cert|client_key)$|_sasl_|^autocreate_acl$"


def run(module, *argv):
    code, output, messages = module.run_command(list(map(str, argv)), expand_user_and_vars=False)
    if code != 0:
        # Both programs quote only values that should be a keyword, a number or an address.
        module.fail_json(msg="%s is unchanged: %s" % (module.params["path"], messages.strip()))
    return output, messages


def edit_cyrus(module, path, copy, settings):
    """Changes the copy. Returns the changed names, and the mistakes."""
    text, names = copy.read_text("utf-8", "surrogateescape"), []
    for name, value in settings.items():
        option = re.compile(r"(?im)(?<!\\\n)^[ \t]*%s:(?:.*\\\n)*.*\n?" % re.escape(name))
        line = "%s: %s\n" % (name, value) if value else ""  # Cyrus refuses an empty value
        if "".join(option.findall(text)) != line:
            before, *after = option.split(text)
            text = before + ("\n" if before[-1:].strip("\n") else "") + line + "".join(after)
            names.append(name)
    copy.write_text(text, "utf-8", "surrogateescape")

    services = path.with_name("cyrus.conf")
    info = [module.get_bin_path("cyr_info", True, ["/usr/lib/cyrus/bin", "/usr/libexec/cyrus-imapd"]), "-C", copy, "-M", services]
    wanted = [name.lower() for name, value in settings.items() if value]
    for service in re.findall(r"(?m)^\s*(\w+)\s.*\bcmd=", services.read_text("utf-8", "replace")):
        if any(name.startswith(service.lower() + "_") for name in wanted):
            run(module, *info, "-n", service, "conf")  # only that service reads the options with its prefix

    # conf-lint also lists deprecated options, and those with the prefix of a tool or of a service that the join will add.
    known, unknown, found = (dict(re.findall(r"(?m)^([\w-]+): ?(.*)", run(module, *info, c)[0])) for c in ("conf-default", "conf-lint", "conf"))
    mistakes = ["Cyrus has no option " + name for name in wanted
                if name in unknown and not re.search(CYRUS_UNLISTED, name) and not any(("_" + name).endswith("_" + k) for k in known)]
    if found.get("defaultpartition") and "partition-" + found["defaultpartition"].lower() not in found:
        mistakes.append("defaultpartition names no partition")
    return names, mistakes


def edit_postfix(module, path, copy, settings):
    """Changes the copy. Returns the changed names, and the mistakes."""
    # A transport defines names such as murder_destination_recipient_limit. In check mode, the role has not added ours yet.
    services = path.with_name("master.cf").read_bytes()
    if not re.search(rb"(?m)^murder\s", services):
        services += b"\nmurder unix - - n - - lmtp\n"
    copy.with_name("master.cf").write_bytes(services)

    postconf = [module.get_bin_path("postconf", True), "-c", copy.parent]
    old, defaults = (dict(re.findall(r"(?m)^(\S+) = ?(.*)", run(module, *postconf, flag)[0])) for flag in ("-n", "-d"))
    names = [name for name, value in settings.items() if old.get(name) != value]
    if names:
        run(module, *postconf, "-e", *("%s = %s" % (name, settings[name]) for name in names))

    unused = re.findall(r"unused parameter: ([^=\s]+)=", run(module, *postconf, "-n")[1])
    mistakes = ["Postfix has no parameter " + name for name in settings if name in unused]

    # postconf checks no value. postmap checks those that all daemons read (mail_params_init); the others must look like their defaults.
    run(module, module.get_bin_path("postmap", True), "-c", copy.parent, "-q", "key", "static:value")
    for name in filter(re.compile(r".*_(limit|timeout|time|enable|required)$").match, settings):
        for form in (r"-?\d+", r"\d+[smhdw]?", r"(?i)yes|no"):
            if re.fullmatch(form, defaults.get(name, "")):
                if "$" not in settings[name] and not re.fullmatch(form, settings[name]):
                    mistakes.append("%s needs a value such as %s" % (name, defaults[name]))
                break
    return names, mistakes


def main():
    module = AnsibleModule({"path": {"type": "path", "required": True}, "settings": {"type": "dict", "required": True}}, supports_check_mode=True)
    path = Path(module.params["path"])
    copy = Path(shutil.copy(path, module.tmpdir))

    names, mistakes = (edit_postfix if path.name == "main.cf" else edit_cyrus)(module, path, copy, module.params["settings"])
    if mistakes:
        module.fail_json(msg="%s is unchanged: %s." % (path, "; ".join(mistakes)))

    if names and not module.check_mode:
        module.atomic_move(str(copy), str(path.resolve()))  # this keeps the owner and the mode
    module.exit_json(changed=bool(names), names=names)


if __name__ == "__main__":
    main()
