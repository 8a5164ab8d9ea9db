- name: Check the types of the values
  ansible.builtin.assert:
    that: "[murder_text, murder_imapd_text, murder_secret_text, murder_postfix_text] | length > 0" # to_text refuses the others
    quiet: true

- name: Check the inventory
  ansible.builtin.assert:
    that: murder_mistakes | length == 0
    fail_msg: "{{ murder_mistakes | join(' ') }}"
    quiet: true
  vars:
    murder_mistakes: "{{ murder_rules | dict2items | rejectattr('value') | map(attribute='key') | list }}"
    murder_rules:
      List 3 or 5 hosts in murder_coordinators.: "{{ groups.murder_coordinators | length in [3, 5] }}"
      List a host in murder_frontends.: "{{ groups.murder_frontends | length > 0 }}"
      Name the hosts by DNS names in lower case, which differ before the first dot.: >-
        {{ inventory_hostname is match('[a-z][a-z0-9.-]*$')
           and murder_node_hosts | select('match', inventory_hostname_short ~ '([.]|$)') | list | length <= 1 }}
      A Cyrus server can have no other role.: >-
        {{ not (murder_is_backend and (murder_is_coordinator or murder_is_frontend or murder_is_mta or murder_is_balancer)) }}
      A load balancer cannot be a frontend, because both need the mail ports.: "{{ not (murder_is_balancer and murder_is_frontend) }}"
      murder_replica_of must name a host in murder_backends.: "{{ not murder_replica_of or murder_replica_of in groups.murder_backends }}"
      A backend can have one replica, and a replica none.: "{{ murder_replicas | length <= (0 if murder_replica_of else 1) }}"
      murder_sync must be default, prefer or require.: "{{ murder_sync in ['default', 'prefer', 'require'] }}"
      Set murder_address to the IP address of this host.: >-
        {{ murder_text.murder_address is match('[0-9A-Fa-f.:]+$') or not (murder_runs_haproxy or murder_is_frontend and murder_haproxy_hosts) }}
      Set murder_domains to a list of your mail domains.: "{{ not murder_is_mta or murder_domains is not string and murder_domains is truthy }}"
      murder_imapd_options has an option that murderctl backend join manages.: >-
        {{ murder_imapd_text | select('match', murder_managed_options, ignorecase=true) | list | length == 0 }}
      Set namespace options with murder_namespace_from or murder_config, so that the frontends get them too.: >-
        {{ murder_imapd_text | select('match', murder_joined_namespace, ignorecase=true) | list | length == 0 }}
      Set murder_backup_repository only for a coordinator.: "{{ not murder_backup_repository or murder_is_coordinator }}"
      Set murder_backup_repository to /var/backups/murder-mail, or to an s3:// address with murder_backup_credentials_file.: >-
        {{ not murder_backup_repository or murder_backup_repository == murder_backup_directory
           or murder_backup_repository is match('s3://') and murder_backup_credentials_file is truthy }}
      Only one backup node can be without murder_backup_backends.: >-
        {{ murder_backup_nodes | map(attribute='murder_backup_backends', default=[]) | reject | list | length <= 1 }}
      Set both murder_tls_cert and murder_tls_key, or neither.: "{{ (not murder_tls_cert) == (not murder_tls_key) }}"

- name: Find the package manager, and who has run sudo
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", pkg_mgr, env]

- name: Find out whether murderd runs # noqa: command-instead-of-module
  ansible.builtin.command: systemctl is-active murderd
  register: murder_service
  check_mode: false
  changed_when: false
  failed_when: false
