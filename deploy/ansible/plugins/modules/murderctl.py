#!/usr/bin/python

DOCUMENTATION = """
module: murderctl
short_description: Run murderctl, if it would change anything
description:
  - Runs the command with C(--check), and again without it if that reports a change.
author: the murder maintainers
options:
  argv:
    description: The command and its flags.
    type: list
    elements: str
    required: true
  query:
    description: Run the command once, as it is, also in check mode. It never counts as a change.
    type: bool
    default: false
  token:
    description: A join token. It is passed on standard input, and is not logged.
    type: str
"""

EXAMPLES = """
- name: Give a backend more new users
  murder.cluster.murderctl:
    argv: [backend, set, be1.example.org, --weight, "3"]
"""

RETURN = """
json:
  description: The command's output.
  returned: always
  type: raw
"""

import json

from ansible.module_utils.basic import AnsibleModule


def run(module, *flags):
    """Returns the command's result, and its messages for people."""
    argv = [module.get_bin_path("murderctl", required=True), "-o", "json", *module.params["argv"], *flags]
    if module.params["token"]:
        argv += ["--token-file", "-"]

    code, output, messages = module.run_command(argv, data=module.params["token"], expand_user_and_vars=False)
    result = json.loads(output or "{}")
    if code != 0:
        module.fail_json(msg=messages.strip() or "murderctl reports a problem: see json", cmd=argv, rc=code, json=result)
    return result, messages


def main():
    module = AnsibleModule(
        argument_spec={
            "argv": {"type": "list", "elements": "str", "required": True},
            "query": {"type": "bool", "default": False},
            "token": {"type": "str", "no_log": True},
        },
        supports_check_mode=True,
    )
    if module.params["query"]:
        module.exit_json(changed=False, json=run(module)[0])

    result, plan = run(module, "--check")
    if result["changed"] and not module.check_mode:
        result = run(module)[0]

    for line in plan.splitlines():
        if result["changed"] and line.startswith("Note: "):
            module.warn(line)
    module.exit_json(changed=result["changed"], json=result, diff={"prepared": plan})


if __name__ == "__main__":
    main()
