# Changes the file murder_file to have murder_values.

- name: Change a copy, check it, and replace {{ murder_file }}
  murder.cluster.mail_settings: {path: "{{ murder_file }}", settings: "{{ murder_values }}"}
  register: murder_edit
  failed_when: false
  no_log: true # the values can be passwords

- name: Report why the settings were refused
  ansible.builtin.fail: {msg: "{{ murder_edit.msg }}"}
  when: murder_edit.names is undefined

- name: Show the changed settings # noqa: no-handler
  ansible.builtin.debug: {var: murder_edit.names}
  when: murder_edit is changed
