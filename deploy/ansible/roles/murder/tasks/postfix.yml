# The files in deploy/postfix explain these settings.

- name: Set up Postfix
  when: murder_is_mta and not (ansible_check_mode and murder_packages is changed)
  block:
    - name: Add the transport to master.cf
      ansible.builtin.blockinfile:
        path: /etc/postfix/master.cf
        marker: "# {mark} murder.cluster"
        block: |
          murder    unix  -       -       n       -       20      lmtp
              -o syslog_name=postfix/murder
              -o lmtp_connection_cache_on_demand=yes
          {% if murder_runs_haproxy %}
              -o lmtp_fallback_relay=[127.0.0.2]:24
          {% endif %}
      notify: Reload Postfix

    - name: Change main.cf
      ansible.builtin.import_tasks: settings.yml
      vars: {murder_file: /etc/postfix/main.cf, murder_values: "{{ murder_postfix_text }}"}
      notify: Reload Postfix

    # A reload does not apply inet_interfaces or inet_protocols (postconf(5)), and fails if Postfix is down.
    - name: Find out whether Postfix needs a restart
      ansible.builtin.command: postfix status
      register: murder_postfix_status
      check_mode: false
      changed_when: murder_postfix_status.rc != 0 or murder_edit.names | intersect(['inet_interfaces', 'inet_protocols']) | length > 0
      failed_when: false
      notify: Restart Postfix

    - name: Start Postfix
      ansible.builtin.systemd: {name: postfix, enabled: true, state: started}

- name: Apply the changes
  ansible.builtin.meta: flush_handlers

- name: Check Postfix
  ansible.builtin.import_tasks: postfix_runs.yml
  when: murder_is_mta and not ansible_check_mode
