# One room: three nodes that are coordinator, frontend and MTA, and one pair of Cyrus servers.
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

murder_coordinators:
  hosts:
    # The backup node. Mount a disk for all mail there, or name a bucket: docs/guides/backups.md.
    c1.example.org: {murder_backup_repository: /var/backups/murder-mail}
    c[2:3].example.org:

murder_frontends:
  hosts:
    c[1:3].example.org:

murder_mtas:
  hosts:
    c[1:3].example.org:

murder_backends:
  hosts:
    be1.example.org:
    be1r.example.org: {murder_replica_of: be1.example.org}

# Without a load balancer, give the clients' DNS name the addresses of all three nodes.
murder_balancers:
  hosts: {}
