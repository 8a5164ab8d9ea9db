# Installing murder restarts only murder-sync-watch.service.

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ murder_package }}"
    dest: /var/cache/murder.{{ 'deb' if murder_package_manager == 'apt' else 'rpm' }}
    mode: "0644"
  register: murder_copy
  diff: false

- name: Install the package
  when: not (ansible_check_mode and murder_copy is changed)
  block:
    - name: Install murder with apt
      ansible.builtin.apt: {deb: /var/cache/murder.deb}
      when: murder_package_manager == 'apt'

    - name: Install murder with dnf
      ansible.builtin.dnf:
        name: /var/cache/murder.rpm
        disable_gpg_check: true # make package does not sign it
      when: murder_package_manager == 'dnf'
