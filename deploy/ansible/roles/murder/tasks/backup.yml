# The node generates the key, unless this machine has a copy. Neither key is ever replaced.

- name: Set up mail backups
  when: murder_backup_repository is truthy and not ansible_check_mode
  vars:
    murder_key_copy: "{{ murder_backup_key | expanduser | realpath }}"
    murder_key_file: "{{ murder_settings.backup.mail.key_file }}"
  block:
    - name: Prepare the directory
      when: murder_backup_repository == murder_backup_directory
      block:
        - name: Check that its disk is mounted, if fstab lists one
          ansible.builtin.shell: "! findmnt --fstab {{ murder_backup_directory }} || mountpoint {{ murder_backup_directory }}"
          changed_when: false

        - name: Give it to murderd
          ansible.builtin.file: {path: "{{ murder_backup_directory }}", state: directory, owner: murder, group: murder, mode: "0700"}

    - name: Install the copy of the key, if the node has none
      ansible.builtin.copy:
        src: "{{ murder_key_copy }}"
        dest: "{{ murder_key_file }}"
        group: murder
        mode: "0640"
        force: false
      when: murder_key_copy is exists
      diff: false

    - name: Create the repository
      murder.cluster.murderctl: {argv: [backup, mail, init], query: true}
      register: murder_repository
      changed_when: murder_repository.json.changed | default(false)

    - name: Read the key
      ansible.builtin.slurp: {src: "{{ murder_key_file }}"}
      register: murder_key
      no_log: true

    - name: Keep a copy of the key on this machine
      ansible.builtin.copy:
        content: "{{ murder_key.content | b64decode }}"
        dest: "{{ murder_key_copy }}"
        mode: "0600"
        force: false
      delegate_to: localhost
      become: false
      register: murder_key_fetched
      no_log: true
      diff: false

    - name: Check that the copy is this node's key
      ansible.builtin.assert:
        that: murder_key.content | b64decode | upper | regex_search(murder_key_pattern) in lookup('ansible.builtin.file', murder_key_copy) | upper
        fail_msg: "{{ murder_key_copy }} is not the key of this node's backups. Keep that file, and give this host another murder_backup_key."
        quiet: true
      vars:
        murder_key_pattern: AGE-SECRET-KEY-1[0-9A-Z]+

    - name: Ask for a copy elsewhere # noqa: no-handler
      ansible.builtin.debug:
        msg: Copy {{ murder_key_copy }} to a safe place outside this site. It opens all backups, and nothing can be restored without it.
      when: murder_key_fetched is changed
