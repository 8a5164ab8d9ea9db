# Derived from the inventory.

murder_is_coordinator: "{{ 'murder_coordinators' in group_names }}"
murder_is_frontend: "{{ 'murder_frontends' in group_names }}"
murder_is_backend: "{{ 'murder_backends' in group_names }}"
murder_is_mta: "{{ 'murder_mtas' in group_names }}"
murder_is_balancer: "{{ 'murder_balancers' in group_names }}"
murder_is_node: "{{ murder_is_coordinator or murder_is_frontend or murder_is_backend }}"
murder_serves_submission: "{{ murder_is_mta and murder_is_frontend and murder_submission | bool }}"
murder_runs_haproxy: "{{ murder_is_balancer or (murder_is_mta and not murder_is_frontend) }}"

murder_node_hosts: "{{ (groups.murder_coordinators + groups.murder_frontends + groups.murder_backends) | unique }}"
murder_balancer_hosts: "{{ groups.murder_balancers | default([]) }}"
murder_separate_mta_hosts: "{{ groups.murder_mtas | default([]) | reject('in', groups.murder_frontends) | list }}"
murder_haproxy_hosts: "{{ murder_balancer_hosts + murder_separate_mta_hosts }}"

# Cluster commands run on a coordinator that this run has found running, because --limit may exclude a dead one.
murder_running_coordinators: >-
  {{ groups.murder_coordinators | map('extract', hostvars) | selectattr('murder_service', 'defined')
     | selectattr('murder_service.rc', 'eq', 0) | map(attribute='inventory_hostname') | list }}
murder_admin_host: "{{ (murder_running_coordinators + groups.murder_coordinators) | first }}"

murder_replicas: >-
  {{ groups.murder_backends | map('extract', hostvars) | selectattr('murder_replica_of', 'defined')
     | selectattr('murder_replica_of', 'eq', inventory_hostname) | map(attribute='inventory_hostname') | list }}
murder_partner: "{{ murder_replica_of or murder_replicas | first | default('') }}"
# The pair in murder_pairs that this host belongs to. It fails over even if the inventory does not list it.
murder_pair: >-
  {{ (murder_active_pairs | selectattr('backend', 'eq', inventory_hostname) | list
      + murder_active_pairs | selectattr('replica', 'eq', inventory_hostname) | list) | first | default({}) }}
murder_active_pairs: "{{ murder_pairs.json | default([]) | selectattr('state', 'eq', 'active') | selectattr('replica', 'defined') | list }}"
murder_actual_partner: "{{ [murder_pair.backend, murder_pair.replica] | reject('eq', inventory_hostname) | first if murder_pair else murder_partner }}"

# In check mode, nothing was installed or started that later tasks could query.
murder_can_query: "{{ not ansible_check_mode or murder_service.rc == 0 }}"

# The only directory that the systemd unit offers for mail backups.
murder_backup_directory: /var/backups/murder-mail
murder_backup_nodes: >-
  {{ groups.murder_coordinators | map('extract', hostvars) | selectattr('murder_backup_repository', 'defined')
     | selectattr('murder_backup_repository') | list }}

murder_marker: "# Written by the Ansible collection murder.cluster. Make changes in the inventory."

murder_cyrus_packages:
  apt: [cyrus-imapd, cyrus-pop3d, cyrus-replication, sasl2-bin, libsasl2-modules]
  dnf: [cyrus-imapd, cyrus-imapd-utils, cyrus-sasl, cyrus-sasl-plain]
murder_package_manager: "{{ 'apt' if ansible_facts.pkg_mgr == 'apt' else 'dnf' }}"

murder_password_record: /etc/murder/secrets/last-change
murder_coordinator_secret_names: [murder, frontends, mover, coordinators]
murder_secret_names: "{{ murder_coordinator_secret_names if murder_is_coordinator else ['murder', 'frontends'] if murder_is_frontend else ['frontends'] }}"

murder_namespace: >-
  {{ lookup('ansible.builtin.file', murder_namespace_from) | murder.cluster.cyrus_namespace if murder_namespace_from
     else dict(altnamespace=false, unixhierarchysep=false) }}
# The join gives the backends these options of the frontends. The role adds the others.
murder_joined_namespace: (altnamespace|unixhierarchysep|virtdomains|defaultdomain|(user|shared|alt|deleted)prefix|crossdomains.*|username_tolower)$
murder_cyrus_namespace: "{{ murder_namespace | dict2items | rejectattr('key', 'match', murder_joined_namespace) | items2dict }}"

murder_settings: >-
  {{ lookup('ansible.builtin.template', 'murderd.yml.j2') | from_yaml
     | combine(murder_config or {}, murder_is_coordinator and murder_coordinator_config or {}, murder_is_frontend and murder_frontend_config or {},
               recursive=true) }}

murder_postfix_defaults:
  virtual_mailbox_domains: "{{ murder_domains }}"
  virtual_mailbox_maps: socketmap:inet:127.0.0.1:7404:mailbox
  virtual_transport: murder:inet:[127.0.0.1]:24
  murder_destination_recipient_limit: "50"
  murder_initial_destination_concurrency: "120"
  murder_destination_concurrency_limit: "120"
  queue_run_delay: 30s
  minimal_backoff_time: 60s
  maximal_backoff_time: 15m
  smtputf8_enable: "no"

# The inventory's values, as they are written to files.
murder_text: >-
  {{ dict(murder_zone=murder_zone, murder_address=murder_address, murder_smtp_host=murder_smtp_host, murder_balancer_bind=murder_balancer_bind)
     | murder.cluster.to_text('word', 'the inventory') }}
murder_imapd_text: >-
  {{ murder_cyrus_namespace | murder.cluster.to_text('cyrus', 'murder_namespace_from')
     | combine(murder_imapd_options | murder.cluster.to_text('cyrus', 'murder_imapd_options')) if murder_is_backend else {} }}
murder_secret_text: "{{ (murder_frontend_secrets if murder_is_frontend else {}) | murder.cluster.to_text('secret', 'murder_frontend_secrets') }}"
murder_postfix_text: >-
  {{ murder_postfix_defaults | murder.cluster.to_text('postfix', 'murder_domains')
     | combine(murder_postfix_settings | murder.cluster.to_text('postfix', 'murder_postfix_settings')) if murder_is_mta else {} }}

# Setting these would undo the join in each run, and so restart Cyrus.
murder_managed_options: >-
  (.*admins|.*proxyservers|servername|(mupdate|proxy)_.*|smtp_(host|backend)|.*sync_(log.*|host|port|authname|password))$
murder_needs_token: "{{ 'needs_token' in murder_join_check.json }}"
murder_join_command: >-
  {{ ['backend', 'join', '--yes', '--smtp-host=' ~ murder_text.murder_smtp_host] + (['--maxchild=' ~ murder_maxchild] if murder_maxchild else []) }}

# Updating a package of Cyrus restarts it. Upgrading murder alone does not.
murder_interrupts: "{{ murder_update_system | bool or murder_reboot | bool }}"
