- name: Copy the users file
  ansible.builtin.copy:
    src: "{{ murder_users_file }}"
    dest: /etc/murder/users
    group: murder
    mode: "0640"
    backup: true
  when: murder_is_frontend and murder_users_file is truthy
  diff: false

# In one file, both are checked together.
- name: Copy the certificate and its key, which must match
  ansible.builtin.copy:
    content: "{{ lookup('ansible.builtin.file', murder_tls_cert) }}\n{{ lookup('ansible.builtin.file', murder_tls_key) }}\n"
    dest: /etc/murder/tls/site.pem
    group: murder
    mode: "0640"
    validate: sh -c '[ "$(openssl x509 -noout -pubkey -in "$0")" = "$(openssl pkey -pubout -passin pass:none -in "$0" || echo invalid)" ]' %s
  when: murder_is_frontend and murder_tls_cert is truthy
  no_log: true
  diff: false

# The dates of issue are compared, because a renewed certificate can expire before the one that it has replaced.
- name: Install them, unless the host has a newer certificate
  ansible.builtin.shell:
    cmd: |
      set -e; umask 027; cd /etc/murder/tls
      issued() { start=$(openssl x509 -noout -startdate -in "$1") && date +%s -d "${start#*=}"; }
      chain() { sed -n '/-BEGIN CERTIFICATE-/,/-END CERTIFICATE-/p' site.pem; }
      [ "$(chain)" != "$(cat cert.pem)" ] || exit 0
      if issuer=$(openssl x509 -noout -issuer -nameopt RFC2253 -in cert.pem) && [ "$issuer" != issuer=CN={{ inventory_hostname }} ]; then
        [ "$(issued cert.pem)" -le "$(issued site.pem)" ] || exit 0
      fi
      openssl pkey -in site.pem >key.new; chain >cert.new
      mv key.new key.pem; mv cert.new cert.pem; echo installed
  register: murder_certificate
  changed_when: murder_certificate.stdout == 'installed'
  when: murder_is_frontend and murder_tls_cert is truthy

- name: Store the frontends' own secrets
  ansible.builtin.copy:
    content: "{{ murder_secret_text[item] | string }}" # otherwise Ansible rewrites a secret that looks like a list
    dest: /etc/murder/secrets/{{ item }}
    group: murder
    mode: "0640"
  loop: "{{ murder_secret_text | list }}"
  register: murder_own_secrets
  when: murder_is_frontend and murder_secret_text[item] != ''
  no_log: true
  diff: false

- name: Store the credentials for the backups' bucket
  ansible.builtin.copy:
    src: "{{ murder_backup_credentials_file }}"
    dest: /etc/murder/secrets/backup-s3
    group: murder
    mode: "0640"
  when: murder_backup_repository is truthy and murder_backup_credentials_file is truthy
  diff: false

- name: Generate a self-signed certificate
  ansible.builtin.shell:
    cmd: >-
      openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN={{ inventory_hostname }} -addext subjectAltName=DNS:{{ inventory_hostname }}
      -keyout /etc/murder/tls/key.pem -out /etc/murder/tls/cert.pem && chmod 640 /etc/murder/tls/key.pem /etc/murder/tls/cert.pem
    creates: /etc/murder/tls/cert.pem
  when: murder_is_frontend and not murder_tls_cert

- name: Write murderd.toml
  ansible.builtin.template:
    src: murderd.toml.j2
    dest: /etc/murder/murderd.toml
    group: murder
    mode: "0640"
    backup: true
    validate: murderd config check --user root --config %s # the service's user cannot read Ansible's temporary file

- name: Start or reload murderd
  when: murder_can_query
  block:
    - name: Start murderd
      ansible.builtin.systemd: {name: murderd, enabled: true, state: started}

    # Unlike a handler, this also finds what an interrupted run has left undone.
    - name: List the settings that are not in use yet
      murder.cluster.murderctl: {argv: [node, pending], query: true}
      register: murder_pending

    - name: Reload murderd
      ansible.builtin.systemd: {name: murderd, state: reloaded}
      when: murder_pending.json.reload | length > 0 or murder_own_secrets is changed
