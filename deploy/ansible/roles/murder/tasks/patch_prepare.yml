- name: Read the pairs
  murder.cluster.murderctl: {argv: [backend, replica, list], query: true}
  register: murder_pairs
  when: murder_is_backend

- name: Check that HAProxy runs # noqa: command-instead-of-module
  ansible.builtin.command: systemctl is-active haproxy
  check_mode: false
  changed_when: false
  when: murder_runs_haproxy

- name: Refuse downtime
  ansible.builtin.fail:
    msg: "{{ murder_downtime | join(' ') }} Exclude this host with --limit, or accept that with -e murder_allow_downtime=true."
  when: murder_downtime | length > 0 and not murder_allow_downtime | bool
  vars:
    murder_downtime: "{{ murder_causes | dict2items | selectattr('value') | map(attribute='key') | list }}"
    murder_causes:
      This is the only frontend, so clients would have no service.: "{{ groups.murder_frontends == [inventory_hostname] }}"
      This is the only load balancer in this run, so clients could have no service.: >-
        {{ murder_interrupts and murder_balancer_hosts | intersect(ansible_play_hosts) == [inventory_hostname] }}
      This server has no replica, so its mailboxes would be unavailable.: "{{ murder_interrupts and murder_is_backend and not murder_actual_partner }}"
      This pair would defer mail, until you change its mode from require to prefer.: >-
        {{ murder_interrupts and 'require' in murder_pairs.json | default([])
           | selectattr('backend', 'in', [inventory_hostname, murder_actual_partner]) | map(attribute='sync', default='') }}

- name: Refresh the package lists
  ansible.builtin.apt: {update_cache: true}
  changed_when: false
  when: murder_package_manager == 'apt'

- name: Install murder from its file
  ansible.builtin.import_tasks: package.yml
  when: murder_is_node and murder_package is truthy

- name: Install murder from a repository # noqa: package-latest
  ansible.builtin.package: {name: murder, state: latest}
  when: murder_is_node and not murder_package

- name: Check that this release accepts the configuration, the users' sources and the backends
  ansible.builtin.command: murderd config check --ask
  changed_when: false
  when: murder_is_node
