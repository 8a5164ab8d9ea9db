# Updates and reboots one host at a time, while the others serve its users. The first failure stops it.

- name: Prepare the hosts
  hosts: murder_coordinators:murder_frontends:murder_backends:murder_mtas:murder_balancers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Inspect
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: inspect}
    - name: Check the site, and install murder
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: patch_prepare}

- name: Patch the frontends
  hosts: murder_frontends:!murder_coordinators
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Patch
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: patch}

- name: Patch the Cyrus servers
  hosts: murder_backends
  serial: 1
  order: reverse_inventory # replicas usually follow their backends, and show a bad update first
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Patch
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: patch}

- name: Patch the coordinators
  hosts: murder_coordinators
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Patch
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: patch}

- name: Patch the load balancers and MTAs
  hosts: murder_mtas:murder_balancers:!murder_coordinators:!murder_frontends
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Patch
      ansible.builtin.import_role: {name: murder.cluster.murder, tasks_from: patch}
