# The coordinators keep the secrets. So the inventory has none, and a run from another machine cannot replace them.

- name: Read the coordinators' secrets
  ansible.builtin.slurp: {src: "/etc/murder/secrets/{{ item }}"}
  loop: "{{ murder_coordinator_secret_names }}"
  register: murder_stored
  failed_when: false
  no_log: true
  when: murder_is_coordinator

- name: Distribute the secrets
  vars:
    murder_play: "{{ ansible_play_hosts | map('extract', hostvars, 'murder_stored') | list }}"
    murder_found: >-
      {{ murder_play | selectattr('results', 'defined') | map(attribute='results') | flatten | selectattr('content', 'defined')
         | list | items2dict(key_name='item', value_name='content') }}
  block:
    - name: Refuse to generate secrets that another host may have
      ansible.builtin.fail:
        msg: No coordinator in this run has the site's secrets. Include a working coordinator in --limit, or all hosts for a new site.
      when:
        - murder_found | length < murder_coordinator_secret_names | length
        - ansible_play_hosts | length < murder_node_hosts | length

    - name: Refuse to create a second cluster
      ansible.builtin.fail:
        msg: >-
          This host belongs to a site, but no coordinator has the passwords murder and mover in /etc/murder/secrets.
          If all coordinators are lost, first restore one: docs/runbooks/recovery.md.
      when: murder_written.rc != 2 and not ('murder' in murder_found and 'mover' in murder_found)

    - name: Refuse to hand out an outdated password
      ansible.builtin.fail:
        msg: The coordinators have different passwords for the backends, as when one has missed a change. First run murder.cluster.passwords.
      when: >-
        murder_stored.results | default([]) | selectattr('item', 'eq', item) | selectattr('content', 'defined')
        | map(attribute='content') | map('b64decode') | map('trim') | reject('eq', murder_found[item] | default('') | b64decode | trim) | list | length > 0
      loop: [murder, mover]

    - name: Generate the secrets that no coordinator has
      ansible.builtin.set_fact:
        murder_secrets: >-
          {{ murder_secrets | default({}) | combine({item: murder_found[item] if item in murder_found
             else lookup('ansible.builtin.password', '/dev/null length=40 chars=ascii_letters,digits') | b64encode}) }}
      loop: "{{ murder_coordinator_secret_names }}"
      when: inventory_hostname == ansible_play_hosts[0]
      no_log: true

    - name: Store the secrets that this host lacks
      ansible.builtin.copy:
        content: "{{ hostvars[ansible_play_hosts[0]].murder_secrets[item] | b64decode }}"
        dest: /etc/murder/secrets/{{ item }}
        group: murder
        mode: "0640"
        force: false
      loop: "{{ murder_secret_names }}"
      when: item not in murder_stored.results | default([]) | selectattr('content', 'defined') | map(attribute='item')
      no_log: true
      diff: false
