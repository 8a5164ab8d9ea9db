- name: Refresh the package lists
  ansible.builtin.apt: {cache_valid_time: 3600}
  changed_when: false
  when: murder_package_manager == 'apt' and murder_service.rc != 0

# Adding one of Cyrus's packages can update the others, which restarts Cyrus.
- name: Avoid a restart that could cause a failover
  when: murder_is_backend and murder_service.rc == 0
  vars:
    murder_cyrus_package_names: "{{ murder_cyrus_packages[murder_package_manager] | select('match', 'cyrus-(?!sasl)') | join(' ') }}"
  block:
    - name: Find out whether a package of Cyrus is missing
      ansible.builtin.command: "{{ 'dpkg -s' if murder_package_manager == 'apt' else 'rpm -q' }} {{ murder_cyrus_package_names }}"
      register: murder_installed
      check_mode: false
      changed_when: false
      failed_when: false

    - name: Read the pairs
      murder.cluster.murderctl: {argv: [backend, replica, list], query: true}
      register: murder_pairs
      when: murder_installed.rc != 0 or 'config-files' in murder_installed.stdout

    - name: Refuse to restart Cyrus while it has the users
      ansible.builtin.fail:
        msg: >-
          Installing Cyrus's missing packages can restart it, and the pair would fail over.
          Run "murderctl backend switch-over {{ inventory_hostname }}", install these packages there, and switch back:
          {{ murder_cyrus_package_names }}
      when: murder_pair.auto_seconds is defined and murder_pair.backend == inventory_hostname

- name: Install the packages for this host's roles
  ansible.builtin.package:
    name: >-
      {{ ['openssl']
         + (['murder'] if murder_is_node and not murder_package else [])
         + (murder_cyrus_packages[murder_package_manager] if murder_is_backend else [])
         + (['postfix'] if murder_is_mta else [])
         + (['haproxy'] if murder_runs_haproxy else []) }}
  register: murder_packages

# A running node gets a new release only from the playbook patch, which checks it first.
- name: Install murder
  ansible.builtin.import_tasks: package.yml
  when: murder_is_node and murder_package is truthy and murder_service.rc != 0
