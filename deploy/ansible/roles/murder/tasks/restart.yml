- name: Restart murderd if a changed setting needs it
  when: murder_pending.json.restart | default([]) | length > 0
  block:
    - name: Find out whether the node has joined
      murder.cluster.murderctl: {argv: [wait, --for, member, --timeout, 10s], query: true}
      register: murder_membership
      failed_when: false

    - name: Wait until the quorum can spare this node
      murder.cluster.murderctl: {argv: [wait, --for, voter, --timeout, "{{ murder_timeout }}"], query: true}
      when: murder_membership.rc is undefined

    - name: Restart murderd
      ansible.builtin.systemd: {name: murderd, state: restarted}

    - name: Wait for the node
      ansible.builtin.import_tasks: ready.yml
      when: murder_membership.rc is undefined

    - name: Wait for the load balancers
      ansible.builtin.import_tasks: balanced.yml
