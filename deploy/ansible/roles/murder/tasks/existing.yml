- name: Find out who has written murderd.toml
  ansible.builtin.command:
    argv: [grep, -qxF, "{{ murder_marker }}", /etc/murder/murderd.toml]
  register: murder_written # 1: someone else; 2: there is no such file
  check_mode: false
  changed_when: false
  failed_when: false

- name: Keep a configuration that was written by hand
  ansible.builtin.fail:
    msg: >-
      This playbook has not written /etc/murder/murderd.toml. Copy its settings to murder_config, compare the result with
      "--check --diff -e murder_replace_config=true", and then run once with that variable.
  when: murder_written.rc == 1 and not murder_replace_config | bool

- name: Find out whether the server has left the site
  ansible.builtin.stat: {path: /etc/murder/murderd.toml.old}
  register: murder_left
  when: murder_is_backend and murder_written.rc == 2

- name: Do not undo murderctl backend leave
  ansible.builtin.fail:
    msg: This server has left the site. Remove it from the inventory or, to join it again, delete /etc/murder/murderd.toml.old.
  when: murder_left.stat.exists | default(false)

- name: Keep the ID and the role of a running node
  when: murder_service.rc == 0
  block:
    - name: Read the node's settings
      ansible.builtin.command: murderd config dump
      register: murder_dump
      check_mode: false
      changed_when: false
      failed_when: false # the new file may repair it
      no_log: true

    - name: Refuse another ID or role
      ansible.builtin.fail:
        msg: >-
          The inventory would change node.{{ item }} of this host to {{ murder_settings.node[item] }}. If that is intended, remove the node
          (docs/guides/nodes.md), stop murderd there, empty /var/lib/murder, and repeat the run.
      loop: [id, role]
      when: murder_dump.rc == 0 and item ~ ' = ' ~ murder_settings.node[item] | to_json not in murder_dump.stdout_lines

- name: Keep the users' folder names
  when: murder_is_frontend and murder_dump.rc | default(1) == 0
  vars:
    murder_names_pattern: (?ms)^\[namespace\]$.*?(?=^\[|\Z)
    murder_renaming: >-
      {{ (murder_wanted.stdout | regex_search(murder_names_pattern)).splitlines() | difference(murder_dump.stdout_lines)
         | reject('match', 'imapmagicplus|disable_|crossdomains ') | list }}
  block:
    - name: Add the defaults to the inventory's namespace
      ansible.builtin.command:
        cmd: murderd config dump --config /dev/stdin
        stdin: "{{ dict(namespace=murder_settings.namespace) | murder.cluster.to_toml }}"
      register: murder_wanted
      check_mode: false
      changed_when: false

    - name: Count the mailboxes
      murder.cluster.murderctl: {argv: [backend, list], query: true}
      register: murder_servers
      failed_when: murder_servers.json.backends is undefined
      when: murder_renaming | length > 0

    - name: Refuse another namespace
      ansible.builtin.fail:
        msg: >-
          The site has mailboxes, and the inventory would change the names of folders or users: {{ murder_renaming | join(', ') }}.
          Undo that in murder_namespace_from or murder_config. See docs/guides/ansible.md#folder-names.
      when: murder_renaming | length > 0 and murder_servers.json.backends | sum(attribute='mailboxes') > 0
