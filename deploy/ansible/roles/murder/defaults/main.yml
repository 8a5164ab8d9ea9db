# Paths are on the machine that runs Ansible. Ansible Vault may encrypt the files.

# The .deb or .rpm file from "make package". Empty: install "murder" from the hosts' repositories.
murder_package: ""

# For each host: its room or data centre, and whether it is a distant coordinator that should not lead.
murder_zone: ""
murder_tie_breaker: false
# A host's own IP address. Load balancers and separate MTAs need one, and the frontends then do too.
murder_address: ""

# The imapd.conf of an old server, whose namespace options the site gets. Empty: INBOX.Sent, and user names without domains.
murder_namespace_from: ""

# More keys for murderd.toml (docs/reference/config.md), by section: for all nodes and agents, and for one role.
# They replace the playbook's values. Example: {namespace: {virtdomains: userid, defaultdomain: example.org}}
murder_config: {}
murder_coordinator_config: {}
murder_frontend_config: {}
# Allows the playbook to replace a murderd.toml that it has not written.
murder_replace_config: false

# The frontends' certificate chain and key. Empty: a self-signed certificate, unless the host has one.
# A host keeps a certificate that was issued later, as by certbot.
murder_tls_cert: ""
murder_tls_key: ""
# The users file. Leave it empty if murder_frontend_config names a directory or a database.
murder_users_file: ""
# More files for /etc/murder/secrets on the frontends. Example: {ldap: "{{ vault_ldap_password }}"}
murder_frontend_secrets: {}

# For a replica: its backend. This decides the roles only when the pair is built, so leave it after a failover.
murder_replica_of: ""
# For each pair, from the replica's variables: prefer or require, and the wait before an automatic failover (empty: never).
# "default" changes nothing: a new pair gets prefer and 20s, and keeps what an operator sets later.
murder_sync: default
murder_failover_after: default
# The MTA that relays Sieve's redirects and replies, as host[:port]. Empty: each Cyrus server's sendmail.
murder_smtp_host: ""
# The limit on each Cyrus server's IMAP processes: a number, or auto to raise it as the host grows. Empty: sized at the join, then kept.
murder_maxchild: ""
# Your own options for imapd.conf. To remove one there, leave its value empty here. Example: {maxmessagesize: "50000000"}
murder_imapd_options: {}

# For a coordinator that backs up the mail: s3://HOST/BUCKET/PREFIX, or /var/backups/murder-mail with a disk mounted there.
murder_backup_repository: ""
# For S3: a file in the format of ~/.aws/credentials.
murder_backup_credentials_file: ""
# With several backup nodes: this one's backends. Empty: all that no other lists.
murder_backup_backends: []
# The copy of the backups' key. The first run creates it, and a rebuilt node gets it back.
murder_backup_key: "{{ inventory_dir }}/backup.key"

# The domains that the MTAs accept mail for, and more settings for their main.cf.
murder_domains: []
murder_postfix_settings: {}
# Whether users can send mail on port 587 of each MTA that is also a frontend.
murder_submission: true
# The address on which load balancers listen.
murder_balancer_bind: "*"

# How long to wait for a node, and for all pairs to be protected. A large backend takes long to compare.
murder_timeout: 5m
murder_protection_timeout: 1h

# For the playbook patch: whether to update all packages, and to reboot. With neither, it only upgrades murder.
murder_update_system: true
murder_reboot: true
# Also patch a host that no other can stand in for, or a pair with the mode require.
murder_allow_downtime: false
