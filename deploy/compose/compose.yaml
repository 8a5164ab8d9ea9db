# A whole mail site on one host, for evaluation. `make site` builds the images and starts it: docs/containers.md.
# Ports are published on loopback only. Setting a SITE_* variable to "" picks a free port.

x-common: &common
  restart: unless-stopped
  # Only the site's own names resolve. Otherwise the name of a stopped container would be looked up outside.
  dns: 127.0.0.1
  dns_search: .
  depends_on:
    secrets: {condition: service_completed_successfully}

x-murder: &murder
  <<: *common
  image: ${MURDER_IMAGE:-murder:site}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges"]
  tmpfs: [/run/murder, /tmp]
  stop_grace_period: 75s

x-coordinator: &coordinator
  <<: *murder
  networks:
    default: {aliases: [coordinators]}

x-frontend: &frontend
  <<: *murder
  networks:
    default: {aliases: [frontends]}

x-backend: &backend
  <<: *common
  image: murder-mail:2
  command: /site/backend
  healthcheck:
    test: [CMD, bash, -c, "read -t 5 </dev/tcp/127.0.0.1/143"]
    interval: 10s

services:
  c1:
    <<: *coordinator
    hostname: c1
    volumes: ["c1:/var/lib/murder", "etc-coordinator:/etc/murder:ro", "./coordinator.toml:/etc/murder/murderd.toml:ro"]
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
    volumes: ["f1:/var/lib/murder", "etc-frontend:/etc/murder", "./frontend.toml:/etc/murder/murderd.toml:ro"]
    ports: ["127.0.0.1:${SITE_IMAPS-1993}:993", "127.0.0.1:${SITE_SIEVE-14190}:4190", "127.0.0.1:${SITE_CONSOLE-17405}:7405"]
  f2:
    <<: *frontend
    hostname: f2
    volumes: ["f2:/var/lib/murder", "etc-frontend:/etc/murder", "./frontend.toml:/etc/murder/murderd.toml:ro"]
    ports: ["127.0.0.1:${SITE_IMAPS2-2993}:993"]

  be1:
    <<: *backend
    hostname: be1
    environment: [REPLICATES=yes]
    volumes: ["be1-db:/var/lib/cyrus", "be1-mail:/var/spool/cyrus", "be1-sieve:/var/spool/sieve", "etc-be1:/etc/cyrus:ro", "./mail:/site:ro"]
  be1r: # be1's replica
    <<: *backend
    hostname: be1r
    environment: [REPLICATES=yes]
    volumes: ["be1r-db:/var/lib/cyrus", "be1r-mail:/var/spool/cyrus", "be1r-sieve:/var/spool/sieve", "etc-be1r:/etc/cyrus:ro", "./mail:/site:ro"]
  be2:
    <<: *backend
    hostname: be2
    volumes: ["be2-db:/var/lib/cyrus", "be2-mail:/var/spool/cyrus", "be2-sieve:/var/spool/sieve", "etc-be2:/etc/cyrus:ro", "./mail:/site:ro"]

  mta:
    <<: *common
    image: murder-mail:2
    hostname: mta
    init: true
    command: /site/mta
    volumes: ["mta-queue:/var/spool/postfix", "etc-mta:/etc/postfix/site:ro", "./mail:/site:ro"]
    ports: ["127.0.0.1:${SITE_SMTP-2525}:25"]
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
      - etc-be1:/out/be1
      - etc-be1r:/out/be1r
      - etc-be2:/out/be2
      - etc-mta:/out/mta

volumes:
  accounts:
  c1:
  c2:
  c3:
  f1:
  f2:
  be1-db:
  be1-mail:
  be1-sieve:
  be1r-db:
  be1r-mail:
  be1r-sieve:
  be2-db:
  be2-mail:
  be2-sieve:
  mta-queue:
  etc-coordinator:
  etc-frontend:
  etc-be1:
  etc-be1r:
  etc-be2:
  etc-mta:
