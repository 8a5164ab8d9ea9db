# The files in deploy/postfix explain these settings.

- name: Set up Postfix
  when: murder_is_mta and not (ansible_check_mode and murder_packages is changed)
  block:
    - name: Add the transport to master.cf
      ansible.builtin.blockinfile:
        path: /etc/postfix/master.cf
        marker: "# {mark} murder.cluster"
        block: |
          murder    unix  -       -       n       -       120     lmtp
              -o syslog_name=postfix/murder
              -o lmtp_connection_cache_on_demand=yes
          {% if murder_runs_haproxy %}
              -o lmtp_fallback_relay=[127.0.0.2]:24
          {% endif %}
      notify: Reload Postfix

    - name: Add or remove the submission service
      ansible.builtin.blockinfile:
        path: /etc/postfix/master.cf
        marker: "# {mark} murder.cluster submission"
        state: "{{ 'present' if murder_serves_submission else 'absent' }}"
        block: >-
          {{ murder_submission_service | replace(' y ', ' y ' if murder_package_manager == 'apt' else ' n ')
             | replace('/etc/murder/tls/cert.pem', murder_settings.tls.cert_file) | replace('/etc/murder/tls/key.pem', murder_settings.tls.key_file)
             if murder_serves_submission else '' }}
      vars:
        # Only Debian prepares a chroot.
        murder_submission_service: |
          submission inet n       -       y       -       -       smtpd
              -o syslog_name=postfix/submission
              -o smtpd_tls_security_level=encrypt
              -o smtpd_tls_cert_file=/etc/murder/tls/cert.pem
              -o smtpd_tls_key_file=/etc/murder/tls/key.pem
              -o smtpd_sasl_auth_enable=yes
              -o smtpd_sasl_type=dovecot
              -o smtpd_sasl_path=murder/auth
              -o line_length_limit=12288
              -o smtpd_client_restrictions=check_sasl_access,socketmap:inet:127.0.0.1:7404:sasl-access
              -o smtpd_end_of_data_restrictions=check_sasl_access,socketmap:inet:127.0.0.1:7404:sasl-access
              -o smtpd_helo_restrictions=
              -o smtpd_recipient_restrictions=
              -o smtpd_relay_restrictions=permit_sasl_authenticated,reject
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
