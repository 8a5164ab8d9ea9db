- name: Report a server that would join
  ansible.builtin.debug: {msg: "{{ inventory_hostname }} would join the site, which restarts Cyrus."}
  changed_when: true
  when: not murder_can_query

- name: Join the server
  when: murder_can_query
  block:
    - name: Set your own options in imapd.conf
      ansible.builtin.import_tasks: settings.yml
      vars: {murder_file: /etc/imapd.conf, murder_values: "{{ murder_imapd_text }}"}
      when: murder_imapd_text | length > 0

    - name: Find out whether the server has joined
      murder.cluster.murderctl: {argv: [backend, join, --check], query: true}
      register: murder_join_check
      changed_when: ansible_check_mode and 'needs_token' in murder_join_check.json | default({})

    - name: Find out whether Cyrus runs # noqa: command-instead-of-module
      ansible.builtin.command: systemctl is-active cyrus-imapd
      register: murder_cyrus
      check_mode: false
      changed_when: false
      failed_when: false

    - name: Leave a stopped server alone
      ansible.builtin.fail:
        msg: Cyrus is stopped, perhaps for a restore. Start it, or exclude this host with --limit.
      when: murder_cyrus.rc != 0 and not murder_needs_token

    - name: Join the new backends
      ansible.builtin.import_tasks: join.yml
      when: not ansible_check_mode and murder_needs_token and not murder_replica_of

    - name: Join the new replicas
      ansible.builtin.import_tasks: join.yml
      when: not ansible_check_mode and murder_needs_token and murder_replica_of is truthy

- name: Protect the server, unless --limit excludes its partner
  when:
    - murder_can_query and not (ansible_check_mode and murder_needs_token)
    - not murder_partner or murder_partner in ansible_play_hosts
  block:
    - name: Update Cyrus's files, and copy its mail to a new replica
      murder.cluster.murderctl: {argv: "{{ murder_join_command }}"}
      throttle: 1 # it can restart Cyrus
      register: murder_update
      # A backend's check includes its replica, which may get a new namespace only next. A later play checks both again.
      failed_when: >-
        murder_update is failed and murder_update.json.backends | default([]) | map(attribute='results') | flatten
        | selectattr('status', 'eq', 'problem') | map(attribute='check') | unique | list != ['replica-namespace']

    - name: Set the zone
      murder.cluster.murderctl: {argv: [backend, set, "{{ inventory_hostname }}", "--zone={{ murder_text.murder_zone }}"]}
      delegate_to: "{{ murder_admin_host }}"

    # This refuses until the backend has connected to its new replica.
    - name: Set the mode of replication
      murder.cluster.murderctl: {argv: [backend, replica, sync, "{{ inventory_hostname }}", "{{ murder_sync }}"]}
      delegate_to: "{{ murder_admin_host }}"
      register: murder_setting
      until: murder_setting is succeeded
      retries: 6
      delay: 5
      when: murder_replica_of is truthy and murder_sync != 'default'

    - name: Wait for the default mode, without which automatic failover needs a fence program
      murder.cluster.murderctl: {argv: [backend, replica, list], query: true}
      delegate_to: "{{ murder_admin_host }}"
      register: murder_pairs
      until: murder_pairs.json | default([]) | selectattr('backend', 'eq', murder_replica_of) | selectattr('sync_pending', 'defined') | list == []
      retries: 60
      delay: 5
      when: murder_replica_of is truthy and murder_failover_after is truthy and murder_failover_after != 'default' and not ansible_check_mode

    - name: Set automatic failover
      murder.cluster.murderctl:
        argv: [backend, replica, auto, "{{ inventory_hostname }}", "{{ '--after=' ~ murder_failover_after if murder_failover_after else '--off' }}"]
      delegate_to: "{{ murder_admin_host }}"
      register: murder_setting
      until: murder_setting is succeeded
      retries: 6
      delay: 5
      when: murder_replica_of is truthy and murder_failover_after != 'default'
