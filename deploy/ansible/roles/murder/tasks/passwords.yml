# Cyrus accepts both passwords while the nodes change over, so the run can stop after any task.
# The coordinators record "TIME MURDER MOVER" before the first change, and "TIME" after the last. The newest record counts:
# every run has a majority of them, because it needs a leader and all nodes that respond.

- name: Wait for a leader
  murder.cluster.murderctl: {argv: [wait, --for, leader, --timeout, "{{ murder_timeout }}"], query: true}

- name: List the nodes and backends
  murder.cluster.murderctl: {argv: ["{{ item }}", list], query: true}
  loop: [node, backend]
  delegate_to: "{{ murder_admin_host }}"
  register: murder_lists
  run_once: true

- name: Check that no host would be locked out
  ansible.builtin.assert:
    that: murder_obstacles | length == 0
    fail_msg: "{{ murder_obstacles | join(' ') }} Nothing was changed. See docs/guides/backends.md#change-the-passwords-for-the-backends."
    quiet: true
  vars:
    murder_known: "{{ murder_lists.results[1].json.backends | rejectattr('unknown', 'defined') | list }}"
    murder_left_out: >-
      {{ murder_lists.results[0].json.nodes | rejectattr('error', 'defined') | map(attribute='id')
         | difference(ansible_play_hosts | map('extract', hostvars, 'inventory_hostname_short') | list)
         + murder_known | selectattr('state', 'defined') | selectattr('state', 'in', ['up', 'degraded']) | map(attribute='server')
           | difference(ansible_play_hosts) }}
    murder_strangers: >-
      {{ ansible_play_hosts | map('extract', hostvars, 'inventory_hostname_short') | list
         | difference(murder_lists.results[0].json.nodes | map(attribute='id') | list) }}
    murder_logins: "{{ [murder_settings.backends | default({}), murder_settings.move | default({})] | to_json }}"
    murder_obstacles: >-
      {{ (['These hosts are running, but are not in this run: ' ~ murder_left_out | join(', ') ~ '.'] if murder_left_out else [])
         + (['These hosts are no members of the cluster: ' ~ murder_strangers | join(', ') ~ '.'] if murder_strangers else [])
         + (['The nodes must log in with PLAIN over verified TLS, and with the accounts and files of this role.']
            if murder_logins is search('"mechs"|"authname": "(?!murder"|mover")|"password_file": "(?!/etc/murder/secrets/(murder|mover)")')
            or murder_known | map(attribute='settings', default=[]) | flatten | selectattr('key', 'in', ['tls', 'trust'])
               | selectattr('value', 'eq', 'none') | list else []) }}

- name: Read the record of the last change
  ansible.builtin.slurp: {src: "{{ murder_password_record }}"}
  register: murder_record
  failed_when: false
  no_log: true
  when: murder_is_coordinator

- name: Generate the passwords, unless a change was interrupted
  ansible.builtin.set_fact:
    murder_resumed: "{{ murder_last | length == 3 }}"
    murder_change: >-
      {{ murder_last if murder_last | length == 3
         else ['%012d' % ([now().timestamp() | int, murder_last[0] | int + 1] | max)]
              + query('ansible.builtin.password', '/dev/null length=40 chars=ascii_letters,digits')
              + query('ansible.builtin.password', '/dev/null length=40 chars=digits,ascii_letters') }}
  vars:
    murder_last: >-
      {{ (ansible_play_hosts | map('extract', hostvars, 'murder_record') | map(attribute='content', default='') | map('b64decode') | max).split() or ['0'] }}
  run_once: true
  no_log: true

- name: Change the passwords
  vars:
    murder_passwords: {murder: "{{ murder_change[1] }}", mover: "{{ murder_change[2] }}"}
    murder_excluded: "{{ murder_node_hosts | difference(ansible_play_hosts) | sort }}"
    murder_action:
      subject: each password for the backends
      event: changed
      details: "{{ ['accounts murder and mover'] + murder_excluded | map('regex_replace', '^', 'not on ') | list }}"
    murder_file: /etc/imapd.conf
    murder_values: {proxy_password: "{{ murder_passwords[murder_accounts.proxy_authname] }}"}
  block:
    - name: Check the accounts on the Cyrus servers
      murder.cluster.sasl_passwords: {passwords: "{{ murder_passwords }}", keep_old: true}
      register: murder_accounts
      check_mode: true
      when: murder_is_backend

    - name: Check that imapd.conf can be changed
      ansible.builtin.import_tasks: settings.yml
      check_mode: true
      when: murder_is_backend

    - name: Show the plan
      ansible.builtin.debug:
        msg: >-
          {{ 'Finish the interrupted change of' if murder_resumed else 'Change' }} the passwords of murder and mover on {{ ansible_play_hosts | join(', ') }}.
          {{ 'These hosts keep the old ones, so repeat the run as soon as they are back: ' ~ murder_excluded | join(', ') if murder_excluded else '' }}
      changed_when: true
      run_once: true

    - name: Apply the plan
      ansible.builtin.import_tasks: passwords_apply.yml
      when: not ansible_check_mode
