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

    - name: Read main.cf
      ansible.builtin.command: postconf -n
      register: murder_postconf
      check_mode: false
      changed_when: false

    - name: Change main.cf
      vars:
        murder_lines: >-
          {{ (murder_postfix_defaults | combine(murder_postfix_settings)).items() | map('join', ' = ') | map('split') | map('join', ' ')
             | map('regex_replace', '= True$', '= yes') | map('regex_replace', '= False$', '= no')
             | reject('in', murder_postconf.stdout_lines) | list }}
      when: murder_lines | length > 0
      block:
        - name: Show the new settings
          ansible.builtin.debug: {var: murder_lines}
          changed_when: ansible_check_mode

        - name: Write the new settings
          ansible.builtin.command: {argv: "{{ ['postconf', '-e'] + murder_lines }}"}
          changed_when: true
          notify: Reload Postfix

    - name: Start Postfix
      ansible.builtin.systemd: {name: postfix, enabled: true, state: started}
