# HAProxy needs two successful checks, a second apart.
- name: Let load balancers notice that the frontend is back
  ansible.builtin.wait_for: {timeout: 5}
  when: murder_is_frontend and not ansible_check_mode
