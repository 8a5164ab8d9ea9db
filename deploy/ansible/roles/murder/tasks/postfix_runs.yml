# Debian 12's postfix.service runs /bin/true, so systemd reports success even if Postfix is down.
- name: Check that Postfix runs; the mail log says why not
  ansible.builtin.command: postfix {{ item }}
  loop: [check, status]
  changed_when: false

- name: Find Postfix's SMTP service
  ansible.builtin.shell: postconf -hx inet_interfaces smtpd_upstream_proxy_protocol postscreen_upstream_proxy_protocol && postconf -M
  register: murder_smtp
  changed_when: false

# The master also stays up when smtpd cannot start. A service that expects the PROXY protocol does not greet first.
- name: Wait for Postfix's greeting
  ansible.builtin.wait_for:
    host: "{{ (item[0] or murder_smtp.stdout.replace(',', ' ').split()[0]) | regex_replace('^(all|loopback-only)$', 'localhost') | trim('[]') }}"
    port: "{{ item[1] | replace('smtp', '25') }}"
    search_regex: ^220
    timeout: 30
  loop: '{{ (murder_smtp.stdout | regex_findall("(?m)^(?:(\S+):)?(smtp|25) +inet .* (?:smtpd|postscreen)"))[:1] }}'
  when: "'haproxy' not in murder_smtp.stdout"
