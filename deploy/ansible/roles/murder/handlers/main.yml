- name: Reload HAProxy
  ansible.builtin.systemd: {name: haproxy, state: reloaded}

- name: Restart Postfix
  ansible.builtin.systemd: {name: postfix, state: restarted}

- name: Reload Postfix
  ansible.builtin.command: postfix reload
  changed_when: true
