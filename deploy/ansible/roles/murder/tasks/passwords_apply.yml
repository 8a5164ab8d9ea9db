- name: Add the start to the audit log
  ansible.builtin.uri: &murder_audit
    url: http://localhost/v1/events
    unix_socket: "{{ murder_settings.admin.socket | default('/run/murder/admin.sock') }}"
    use_proxy: false
    method: POST
    headers: {Murder-Operator: "{{ ansible_facts.env.SUDO_USER | default('root') | urlencode }}"}
    body_format: json
    body: "{{ murder_action | combine(murder_outcome | default({})) }}"
  delegate_to: "{{ murder_admin_host }}"
  register: murder_started
  run_once: true

- name: Record the new passwords
  ansible.builtin.copy: {content: "{{ murder_change | join(' ') }}", dest: "{{ murder_password_record }}", mode: "0600"}
  when: murder_is_coordinator
  no_log: true
  diff: false

- name: Let Cyrus accept the new passwords too
  murder.cluster.sasl_passwords: {passwords: "{{ murder_passwords }}", keep_old: true}
  when: murder_is_backend

- name: Give the nodes the new passwords
  when: not murder_is_backend
  block:
    - name: Write the password files
      ansible.builtin.copy: {content: "{{ murder_passwords[item] }}", dest: "/etc/murder/secrets/{{ item }}", group: murder, mode: "0640"}
      loop: "{{ murder_secret_names | intersect(['murder', 'mover']) }}"
      no_log: true
      diff: false

    - name: Reload murderd
      ansible.builtin.shell: date -u +%FT%T.%NZ && systemctl reload murderd # noqa: command-instead-of-module
      register: murder_reload
      changed_when: true

    # systemctl does not report the result.
    - name: Wait until the reload has succeeded; murderctl doctor says why not
      murder.cluster.murderctl:
        argv: [events, --kind=admin, "--name=the configuration of {{ murder_settings.node.id }}", "--since={{ murder_reload.stdout }}"]
        query: true
      register: murder_reloads
      until: >-
        murder_reloads.json.events | default([]) | selectattr('subject', 'eq', 'the configuration of ' ~ murder_settings.node.id)
        | rejectattr('error', 'defined') | list | length > 0
      retries: 15
      delay: 2

- name: Give Cyrus the new password
  when: murder_is_backend
  block:
    - name: Change Cyrus's own login at other backends
      ansible.builtin.import_tasks: settings.yml

    - name: Reload Cyrus, unless it is stopped # noqa: command-instead-of-module
      ansible.builtin.shell: "! systemctl -q is-active cyrus-imapd || systemctl kill --kill-who=main --signal=HUP cyrus-imapd"
      changed_when: true

- name: Let Cyrus refuse the old passwords
  murder.cluster.sasl_passwords: {passwords: "{{ murder_passwords }}", keep_old: false}
  when: murder_is_backend

- name: Record the end
  ansible.builtin.copy: {content: "{{ '%012d' % (murder_change[0] | int + 1) }}", dest: "{{ murder_password_record }}", mode: "0600"}
  when: murder_is_coordinator
  diff: false # it would show the old content

- name: Add the result to the audit log
  ansible.builtin.uri: *murder_audit
  vars:
    murder_outcome: {done: true, started: "{{ murder_started.json.at }}"}
  delegate_to: "{{ murder_admin_host }}"
  run_once: true
