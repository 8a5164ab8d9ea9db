- name: Create a token
  murder.cluster.murderctl:
    argv: [backend, token, "{{ inventory_hostname }}", "--partner={{ murder_partner }}", "--zone={{ murder_text.murder_zone }}"]
    query: true
  delegate_to: "{{ murder_admin_host }}"
  register: murder_token
  failed_when: false
  no_log: true

- name: Report why the token was refused
  ansible.builtin.fail: {msg: "{{ murder_token.msg }}"}
  when: murder_token.json.token is undefined

- name: Check that replacing a failed server loses no acknowledged mail
  when: murder_token.json.warning is defined
  block:
    - name: Read the cluster's verdict
      murder.cluster.murderctl: {argv: [backend, replica, list], query: true}
      delegate_to: "{{ murder_admin_host }}"
      register: murder_pairs

    - name: Leave the decision to an operator
      ansible.builtin.fail:
        msg: "{{ murder_token.json.warning }}. To give that mail up, replace it by hand: docs/runbooks/failover.md#replace-a-lost-server."
      when: not (murder_pairs.json | selectattr('backend', 'eq', inventory_hostname) | first).acknowledged.safe | default(false)

# On RHEL, the first start generates Cyrus's certificate.
- name: Start Cyrus once
  ansible.builtin.systemd: {name: cyrus-imapd, state: started}
  when: murder_package_manager == 'dnf'

- name: Join the cluster; murderctl status shows the progress of a long copy
  murder.cluster.murderctl:
    argv: "{{ murder_join_command }}"
    token: "{{ murder_token.json.token }}"
