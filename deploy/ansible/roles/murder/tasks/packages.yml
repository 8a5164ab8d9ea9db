- name: Refresh the package lists
  ansible.builtin.apt: {cache_valid_time: 3600}
  changed_when: false
  when: murder_package_manager == 'apt' and murder_service.rc != 0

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
