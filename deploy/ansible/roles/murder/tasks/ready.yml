- name: Wait until the node is ready
  murder.cluster.murderctl: {argv: [wait, --for, "leader,ready", --timeout, "{{ murder_timeout }}"], query: true}
  when: not ansible_check_mode
