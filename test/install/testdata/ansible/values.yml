# The cases of TestAnsibleValues. "has" and "lacks" describe the file afterwards. After "refused", it must be unchanged.
- hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_python_interpreter: /usr/bin/python3
    dir: "{{ lookup('env', 'DIR') }}"
    secret: "{{ lookup('env', 'SECRET') }}"
    cases:
      - cyrus:
          httpmodules: [caldav, carddav]
          autocreate_inbox_folders: [Sent Items, Trash]
          umask: "027"
          allowplaintext: yes
          virtdomains: off
          popminpoll: 0
          lmtp_catchall_mailbox:
          ldap_password: "{{ secret }}"
          be2_mechs: PLAIN
          squatter_debug: true
        has: ["httpmodules: caldav carddav", "autocreate_inbox_folders: Sent Items|Trash", "umask: 027", "allowplaintext: 1", "popminpoll: 0"]
        lacks: catchall|continued
      - {cyrus: {httpmodules: [caldav, carddav], lmtp_catchall_mailbox: }, unchanged: true}
      - {cyrus: {delete_mode: delay, ldap_password: "{{ secret }}2"}, refused: delete_mode}
      - {cyrus: {imap_delete_mode: delay}, refused: delete_mode}
      - {cyrus: {ldap_pasword: "{{ secret }}"}, refused: no option ldap_pasword}
      - {cyrus: {defaultpartition: other}, refused: defaultpartition}
      - {cyrus: {umask: 027}, refused: umask must be text}
      - {cyrus: {ldap_password: {a: "{{ secret }}"}}, refused: ldap_password must be text}
      - {cyrus: {ldap_password: "{{ secret }}\nadmins: x"}, refused: ldap_password must be one line}
      - {cyrus: [umask], refused: names and values}
      - postfix: {inet_interfaces: [loopback-only], relayhost: , biff: false, message_size_limit: 50000000, smtpd_timeout: 5m}
        has: [inet_interfaces = loopback-only, "relayhost =", biff = no, "virtual_mailbox_domains = example.org, example.net"]
        lacks: smtp.example.org
      - {postfix: {inet_interfaces: [loopback-only], relayhost: }, unchanged: true}
      - {postfix: {relayhots: "{{ secret }}"}, refused: no parameter relayhots}
      - {postfix: {inet_protocols: ip4}, refused: inet_protocols}
      - {postfix: {smtpd_recipient_limit: lots}, refused: smtpd_recipient_limit}
      - {postfix: {compatibility_level: 3.10}, refused: compatibility_level must be text}
  tasks:
    - group_by: {key: "{{ item }}"}
      loop: [murder_backends, murder_mtas]
    - copy: {dest: "{{ dir }}/{{ item.key }}", content: "{{ item.value }}"}
      with_dict:
        imapd.conf: "configdirectory: {{ dir }}\npartition-default: {{ dir }}\nlmtp_catchall_mailbox: a\nHttpModules: \\\n continued\n"
        cyrus.conf: "SERVICES {\n imap cmd=\"imapd\" listen=\"imap\"\n}\n"
        main.cf: "myhostname = mx.example.org\nrelayhost = smtp.example.org\n"
        master.cf: "smtp unix - - y - - smtp\n" # as in the first run with --check
    - assert: {that: "item.text | murder.cluster.cyrus_namespace == item.want"}
      loop:
        - text: "\ufeffAltNamespace: on\r\nunixhierarchysep:0\r\n#userprefix: No\r\nsharedprefix: All \\\r\nof us \r\ndefaultdomain: internal\r\n"
          want: {altnamespace: true, unixhierarchysep: false, sharedprefix: All of us}
        - text: "altnamespace: no\nimap_altnamespace: yes\nunixhierarchysep: t\nvirtdomains: userid\ndefaultdomain:\nusername_tolower: off\n"
          want: {altnamespace: true, unixhierarchysep: true, virtdomains: true, defaultdomain: internal, username_tolower: false}
    - debug: {msg: "{{ text | murder.cluster.cyrus_namespace }}"}
      vars: {text: "altnamespace: no"}
      register: incomplete
      ignore_errors: true
    - debug: {msg: "{{ text | murder.cluster.cyrus_namespace }}"}
      vars: {text: "altnamespace: no\nunixhierarchysep: no\n@include: more"}
      register: included
      ignore_errors: true
    - debug: {msg: "{{ text | murder.cluster.cyrus_namespace }}"}
      vars: {text: "altnamespace: maybe\nunixhierarchysep: no"}
      register: invalid
      ignore_errors: true
    - assert: {that: ["'must set' in incomplete.msg", "'no @include' in included.msg", "'yes or no' in invalid.msg"]}
    - include_tasks: case.yml
      loop: "{{ range(cases | length) | list }}"
