# Prepares SMTP AUTH before murderd starts. postfix.yml then adds the service.

- name: Prepare port 587
  when: murder_serves_submission and not (ansible_check_mode and murder_packages is changed)
  block:
    - name: List Postfix's services
      ansible.builtin.command: postconf -M
      register: murder_postfix_services
      check_mode: false
      changed_when: false

    - name: Refuse to replace another submission service
      ansible.builtin.fail:
        msg: Postfix has a submission service already. Remove it from /etc/postfix/master.cf, or set murder_submission to false.
      when: murder_postfix_services.stdout is search('(?m)^([^ ]+:)?(submission|587) +inet (?!.*smtpd_sasl_path=murder/auth)')

    # It is inside Postfix's chroot. Not every file system passes its group on to the socket, so murderd.toml names the account too.
    - name: Create the directory for the socket
      ansible.builtin.file: {path: /var/spool/postfix/murder, state: directory, owner: murder, group: postfix, mode: "2750"}
