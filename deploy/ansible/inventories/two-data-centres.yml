# Two data centres, and a tie-breaker at a third site: docs/guides/setup.md#two-data-centres.
# The hosts must reach each other by these names. roles/murder/defaults/main.yml lists all variables.
all:
  vars:
    # ansible_user: root # by default your own account, which needs sudo on the hosts
    murder_package: "{{ inventory_dir }}/murder.deb"
    murder_users_file: "{{ inventory_dir }}/users"
    murder_domains: [example.org]
    murder_smtp_host: smtp.example.org
    # murder_namespace_from: "{{ inventory_dir }}/old-imapd.conf" # decide before the first user exists
    # murder_tls_cert: "{{ inventory_dir }}/fullchain.pem"
    # murder_tls_key: "{{ inventory_dir }}/privkey.pem"
    murder_config:
      cluster: {timing: wan}

murder_coordinators:
  hosts:
    c1.example.org: {murder_zone: north}
    c2.example.org: {murder_zone: south}
    # Also the backup node. Mount a disk for all mail there, or name a bucket: docs/guides/backups.md.
    c3.example.org: {murder_tie_breaker: true, murder_backup_repository: /var/backups/murder-mail}

murder_frontends:
  hosts:
    f1.example.org: {murder_zone: north, murder_address: 192.0.2.21}
    f2.example.org: {murder_zone: south, murder_address: 198.51.100.21}

murder_balancers:
  hosts:
    edge1.example.org: {murder_address: 192.0.2.10}
    edge2.example.org: {murder_address: 198.51.100.10}

murder_mtas:
  hosts:
    edge[1:2].example.org:
    # f[1:2].example.org: # so that users can send mail there, on port 587

murder_backends:
  hosts:
    be1.example.org: {murder_zone: north}
    be1r.example.org: {murder_zone: south, murder_replica_of: be1.example.org}
    be2.example.org: {murder_zone: south}
    be2r.example.org: {murder_zone: north, murder_replica_of: be2.example.org}
