# A whole mail site on one host, for evaluation. `make site` builds the images and starts it: docs/guides/containers.md.
# Ports are published on loopback only. Setting a SITE_* variable to "" picks a free port.

x-common: &common
  restart: unless-stopped
  # Only the site's own names resolve. Otherwise the name of a stopped container would be looked up outside.
  dns: 127.0.0.1
  dns_search: .
  depends_on:
    secrets: {condition: service_completed_successfully}

x-murder: &murder
  restart: unless-stopped
  image: ${MURDER_IMAGE:-murder:site}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges"]
  tmpfs: [/run/murder, /tmp]
  stop_grace_period: 75s

x-coordinator: &coordinator
  <<: [*common, *murder]

x-frontend: &frontend
  <<: [*common, *murder]
  networks:
    default: {aliases: [frontends]}

# Holds the host name and the network that a Cyrus server shares with its agent, so that either can restart alone.
x-host: &host
  <<: *common
  image: murder-mail:2
  init: true
  command: sleep infinity

x-backend: &backend
  restart: unless-stopped
  image: murder-mail:2
  init: true
  command: /site/backend
  healthcheck:
    test: [CMD, bash, -c, "read -t 5 </dev/tcp/127.0.0.1/143"]
    interval: 10s

services:
  c1:
    <<: *coordinator
    hostname: c1
    volumes: ["c1:/var/lib/murder", "etc-coordinator:/etc/murder:ro", "./c1.toml:/etc/murder/murderd.toml:ro", "mail-backups:/var/backups/murder-mail", "backup-key:/etc/murder-backup"]
    ports: ["127.0.0.1:${SITE_HELPDESK-27405}:7405"]
  c2:
    <<: *coordinator
    hostname: c2
    volumes: ["c2:/var/lib/murder", "etc-coordinator:/etc/murder:ro", "./coordinator.toml:/etc/murder/murderd.toml:ro"]
  c3:
    <<: *coordinator
    hostname: c3
    volumes: ["c3:/var/lib/murder", "etc-coordinator:/etc/murder:ro", "./coordinator.toml:/etc/murder/murderd.toml:ro"]

  # /etc/murder is writable here, for "murderctl user add".
  f1:
    <<: *frontend
    hostname: f1
    volumes: ["f1:/var/lib/murder", "etc-frontend:/etc/murder", "mta-auth:/run/murder-mta", "./frontend.toml:/etc/murder/murderd.toml:ro"]
    ports: ["127.0.0.1:${SITE_IMAPS-1993}:993", "127.0.0.1:${SITE_SIEVE-14190}:4190", "127.0.0.1:${SITE_CONSOLE-17405}:7405"]
  f2:
    <<: *frontend
    hostname: f2
    tmpfs: [/run/murder, /tmp, /run/murder-mta] # Postfix uses only f1's socket
    volumes: ["f2:/var/lib/murder", "etc-frontend:/etc/murder", "./frontend.toml:/etc/murder/murderd.toml:ro"]
    ports: ["127.0.0.1:${SITE_IMAPS2-2993}:993"]

  be1:
    <<: *backend
    network_mode: service:be1-host
    environment: [REPLICATES=yes]
    volumes: ["be1-db:/var/lib/cyrus", "be1-mail:/var/spool/cyrus", "be1-sieve:/var/spool/sieve", "be1-watch:/run/murder-sync-watch", "backups:/var/backups", "etc-be1:/etc/cyrus:ro", "./mail:/site:ro"]
  be1-agent:
    <<: *murder
    network_mode: service:be1-host
    volumes: ["be1-agent:/var/lib/murder", "be1-watch:/run/murder-sync-watch:ro", "etc-agent:/etc/murder:ro", "./agent.toml:/etc/murder/murderd.toml:ro"]
  be1-host:
    <<: *host
    hostname: be1
    networks:
      default: {aliases: [be1]}

  be1r: # be1's replica
    <<: *backend
    network_mode: service:be1r-host
    environment: [REPLICATES=yes]
    volumes: ["be1r-db:/var/lib/cyrus", "be1r-mail:/var/spool/cyrus", "be1r-sieve:/var/spool/sieve", "be1r-watch:/run/murder-sync-watch", "backups:/var/backups", "etc-be1r:/etc/cyrus:ro", "./mail:/site:ro"]
  be1r-agent:
    <<: *murder
    network_mode: service:be1r-host
    volumes: ["be1r-agent:/var/lib/murder", "be1r-watch:/run/murder-sync-watch:ro", "etc-agent:/etc/murder:ro", "./agent.toml:/etc/murder/murderd.toml:ro"]
  be1r-host:
    <<: *host
    hostname: be1r
    networks:
      default: {aliases: [be1r]}

  be2:
    <<: *backend
    network_mode: service:be2-host
    volumes: ["be2-db:/var/lib/cyrus", "be2-mail:/var/spool/cyrus", "be2-sieve:/var/spool/sieve", "be2-watch:/run/murder-sync-watch", "backups:/var/backups", "etc-be2:/etc/cyrus:ro", "./mail:/site:ro"]
  be2-agent:
    <<: *murder
    network_mode: service:be2-host
    volumes: ["be2-agent:/var/lib/murder", "be2-watch:/run/murder-sync-watch:ro", "etc-agent:/etc/murder:ro", "./agent.toml:/etc/murder/murderd.toml:ro"]
  be2-host:
    <<: *host
    hostname: be2
    networks:
      default: {aliases: [be2]}

  mta:
    <<: *common
    image: murder-mail:2
    hostname: mta
    init: true
    command: /site/mta
    volumes: ["mta-queue:/var/spool/postfix", "etc-mta:/etc/postfix/site:ro", "mta-auth:/run/murder-mta:ro", "./mail:/site:ro"]
    ports: ["127.0.0.1:${SITE_SMTP-2525}:25", "127.0.0.1:${SITE_SUBMISSION-2587}:587"]
    healthcheck:
      test: [CMD, bash, -c, "read -t 5 </dev/tcp/127.0.0.1/25"]
      interval: 10s

  # Generates the passwords and certificates at the first start. Each role's volume gets only what that role needs.
  secrets:
    image: murder-mail:2
    command: /site/secrets
    network_mode: none
    volumes:
      - ./mail:/site:ro
      - accounts:/out/accounts
      - etc-coordinator:/out/coordinator
      - etc-frontend:/out/frontend
      - etc-agent:/out/agent
      - etc-be1:/out/be1
      - etc-be1r:/out/be1r
      - etc-be2:/out/be2
      - etc-mta:/out/mta
      - mta-auth:/out/mta-auth
      - mail-backups:/out/mail-backups
      - backup-key:/out/backup-key

volumes:
  accounts:
  backups: # shared by the Cyrus servers, for copies of their files
  backup-key:
  mail-backups:
  c1:
  c2:
  c3:
  f1:
  f2:
  be1-agent:
  be1-db:
  be1-mail:
  be1-sieve:
  be1-watch: # the socket of murderd sync-watch
  be1r-agent:
  be1r-db:
  be1r-mail:
  be1r-sieve:
  be1r-watch:
  be2-agent:
  be2-db:
  be2-mail:
  be2-sieve:
  be2-watch:
  mta-auth: # the socket for SMTP AUTH
  mta-queue:
  etc-coordinator:
  etc-frontend:
  etc-agent:
  etc-be1:
  etc-be1r:
  etc-be2:
  etc-mta:
