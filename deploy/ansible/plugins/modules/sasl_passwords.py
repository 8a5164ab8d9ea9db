#!/usr/bin/python

DOCUMENTATION = """
module: sasl_passwords
short_description: Make a Cyrus server accept new passwords, first in addition to the old ones and then alone
description:
  - It edits the sasldb that imapd.conf names. Cyrus reads that at each login.
author: the murder maintainers
options:
  passwords: {description: The new password of each account., type: dict, required: true}
  keep_old: {description: Whether the old passwords stay valid. The new ones then work only with PLAIN and HTTP Basic., type: bool, required: true}
"""

EXAMPLES = """
- name: Accept a second password
  murder.cluster.sasl_passwords: {passwords: {mover: "{{ vault_mover }}"}, keep_old: true}
"""

import dbm
import hashlib
import imaplib
import importlib
import os
import re
import shutil

from ansible.module_utils.basic import AnsibleModule


def second_password(password):
    """libsasl tries cmusaslsecretPLAIN if userPassword does not match (lib/checkpw.c: auxprop_verify_password, _sasl_make_plain_secret).
    saslpasswd2 cannot write it. MD5 reveals nothing here: the password is random, and sasldb stores the others in clear text."""
    salt = os.urandom(16)
    return salt + b"\0" + hashlib.md5(salt + b"sasldb" + password.encode()).digest()


def edit(module, db, options):
    for account, password in module.params["passwords"].items():
        prefix = "%s\0%s\0" % (account, options["servername"])  # sasldb/allockey.c
        first, second = (prefix + "userPassword").encode(), (prefix + "cmusaslsecretPLAIN").encode()
        if first not in db:
            module.fail_json(msg="sasldb lacks the account %s@%s." % (account, options["servername"]))
        for name, value in options.items():
            if name.endswith("_password") and name != "proxy_password" and value.encode() == db[first]:
                module.fail_json(msg="%s in imapd.conf is the password of %s, and would stop working. Give it another account." % (name, account))

        if module.params["keep_old"]:
            db[second] = second_password(password)
        else:
            db[first] = password
            if second in db:
                del db[second]


def check_logins(module):
    for account, password in module.params["passwords"].items():
        try:
            with imaplib.IMAP4("localhost") as imap:
                imap.sock.settimeout(60)
                if "STARTTLS" in imap.capabilities:
                    imap.starttls()
                imap.authenticate("PLAIN", lambda _: "\0%s\0%s" % (account, password))
        except ConnectionRefusedError:
            return  # Cyrus may be stopped, as after a failover
        except (OSError, imaplib.IMAP4.error) as error:
            module.fail_json(msg="%s cannot log in here with the new password: %s." % (account, error))


def main():
    module = AnsibleModule({"passwords": {"type": "dict", "required": True, "no_log": True}, "keep_old": {"type": "bool", "required": True}},
                           supports_check_mode=True)
    info = module.get_bin_path("cyr_info", True, ["/usr/lib/cyrus/bin", "/usr/libexec/cyrus-imapd"])
    options = dict(re.findall(r"(?m)^([\w-]+): ?(.*)", module.run_command([info, "conf"])[1]))
    path = next(filter(os.path.exists, [options.get("sasl_sasldb_path", ""), "/etc/sasl2/sasldb2", "/etc/sasldb2"]), None)
    if not path or "servername" not in options:
        module.fail_json(msg="This server has no sasldb, or has not joined the site.")

    # sasldb has no locks, so logins must not see it during a write. Debian's ndbm is Berkeley DB, and appends ".db".
    copy = shutil.copy(path, module.tmpdir + "/sasl.db")
    engine, name = ("dbm.gnu", copy) if dbm.whichdb(copy) == "dbm.gnu" else ("dbm.ndbm", copy[:-3])
    with importlib.import_module(engine).open(name, "w") as db:
        edit(module, db, options)

    if not module.check_mode:
        module.atomic_move(copy, os.path.realpath(path))  # this keeps the owner and the mode
        check_logins(module)
    module.exit_json(changed=True, proxy_authname=options.get("proxy_authname"))


if __name__ == "__main__":
    main()
