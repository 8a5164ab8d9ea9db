- name: Wait until all pairs are protected
  murder.cluster.murderctl: {argv: [wait, --for, protected, --timeout, "{{ murder_protection_timeout }}"], query: true}
  delegate_to: "{{ murder_admin_host }}"
  when: not ansible_check_mode and inventory_hostname == ansible_play_batch[0]

- name: Wait until Cyrus works
  murder.cluster.murderctl: {argv: [backend, check, "{{ inventory_hostname }}"], query: true}
  delegate_to: "{{ murder_admin_host }}"
  register: murder_check
  until: murder_check is succeeded
  retries: 24
  delay: 5
  when: murder_is_backend and not ansible_check_mode
