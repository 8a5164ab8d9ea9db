- name: Wait until the site can spare this host
  murder.cluster.murderctl:
    argv: [wait, --for, "restartable,protected", --timeout, "{{ murder_protection_timeout }}"]
    query: true
  when: murder_is_node and not ansible_check_mode

- name: Switch the users over to the other server
  murder.cluster.murderctl: {argv: [backend, switch-over, "{{ inventory_hostname }}", --yes]}
  delegate_to: "{{ murder_admin_host }}"
  register: murder_switchover
  when: murder_interrupts and murder_actual_partner is truthy

- name: Update all packages with apt
  ansible.builtin.apt: {upgrade: safe}
  when: murder_update_system | bool and murder_package_manager == 'apt'

- name: Update all packages with dnf # noqa: package-latest
  ansible.builtin.dnf: {name: "*", state: latest}
  when: murder_update_system | bool and murder_package_manager == 'dnf'

- name: Reboot
  ansible.builtin.reboot:
    boot_time_command: systemctl show --property UserspaceTimestamp # the kernel's boot ID stays the same in a container
    test_command: systemctl is-system-running | grep -E 'running|degraded'
  when: murder_reboot | bool

- name: Restart murderd
  ansible.builtin.systemd: {name: murderd, state: restarted}
  when: murder_is_node and not murder_reboot | bool

- name: Start HAProxy and Postfix
  ansible.builtin.systemd: {name: "{{ item }}", state: started}
  loop: "{{ (['haproxy'] if murder_runs_haproxy else []) + (['postfix'] if murder_is_mta else []) }}"

- name: Check Postfix
  ansible.builtin.import_tasks: postfix_runs.yml
  when: murder_is_mta and not ansible_check_mode

- name: Wait for the node
  ansible.builtin.import_tasks: ready.yml
  when: murder_is_node

- name: Wait for the load balancers
  ansible.builtin.import_tasks: balanced.yml

- name: Wait for the pairs
  ansible.builtin.import_tasks: protected.yml

- name: Switch the users back # noqa: no-handler
  murder.cluster.murderctl: {argv: [backend, switch-over, "{{ murder_actual_partner }}", --yes]}
  delegate_to: "{{ murder_admin_host }}"
  when: murder_switchover is changed
