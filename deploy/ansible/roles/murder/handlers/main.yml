- name: Reload HAProxy
  ansible.builtin.systemd: {name: haproxy, state: reloaded}

- name: Reload Postfix
  ansible.builtin.command: postfix reload
  changed_when: true
