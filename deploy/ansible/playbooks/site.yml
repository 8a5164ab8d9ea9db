# Builds the site that the inventory describes, adds new hosts, and rebuilds wiped ones. It removes nothing.

- name: Prepare the hosts
  hosts: murder_coordinators:murder_frontends:murder_backends:murder_mtas:murder_balancers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Inspect
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: inspect}
    - name: Install
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: packages}

- name: Configure the nodes
  hosts: murder_coordinators:murder_frontends:murder_backends
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the existing configuration
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: existing}
    - name: Distribute the secrets
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: secrets}
    - name: Prepare SMTP AUTH
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: submission}
    - name: Configure
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: node}

- name: Apply the settings that need a restart
  hosts: murder_coordinators:murder_frontends:murder_backends
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Restart
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: restart}

- name: Wait for the cluster
  hosts: murder_coordinators:murder_frontends:murder_backends
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: ready}

- name: Set up the Cyrus servers
  hosts: murder_backends
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Join and protect
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: backend}

- name: Set up the load balancers and MTAs
  hosts: murder_mtas:murder_balancers
  force_handlers: true
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Configure HAProxy
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: haproxy}
    - name: Configure Postfix
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: postfix}

- name: Check the result
  hosts: murder_backends
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the Cyrus servers, unless --limit excludes one
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: protected}
      when: ansible_play_hosts | length == groups.murder_backends | length

# One at a time, so that all backup nodes get the same key.
- name: Set up the mail backups
  hosts: murder_coordinators
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Create the repository, and copy its key
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: backup}
