- name: Set up HAProxy
  when: murder_runs_haproxy and not (ansible_check_mode and murder_packages is changed)
  block:
    - name: Write haproxy.cfg
      ansible.builtin.template:
        src: haproxy.cfg.j2
        dest: /etc/haproxy/haproxy.cfg
        mode: "0644"
        backup: true
        validate: haproxy -c -f %s
      notify: Reload HAProxy

    - name: Start HAProxy
      ansible.builtin.systemd: {name: haproxy, enabled: true, state: started}
