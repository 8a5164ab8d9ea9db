# Changes the passwords of the accounts murder and mover on all hosts, while users keep working.

- name: Change the passwords for the backends
  hosts: murder_coordinators:murder_frontends:murder_backends
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Inspect
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: inspect}
    - name: Change
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: passwords}
