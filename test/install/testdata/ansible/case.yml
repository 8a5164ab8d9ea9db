- vars:
    case: "{{ cases[item] }}"
    murder_file: "{{ dir }}/{{ 'imapd.conf' if 'cyrus' in case else 'main.cf' }}"
    text: "{{ lookup('file', murder_file) }}"
  block:
    - set_fact: {before: "{{ text | hash }}", refusal: ""}
    - block:
        - import_role: {name: murder.cluster.murder, tasks_from: settings}
          vars:
            murder_domains: [example.org, example.net]
            murder_imapd_options: "{{ case.cyrus }}"
            murder_postfix_settings: "{{ case.postfix }}"
            murder_values: "{{ murder_imapd_text if 'cyrus' in case else murder_postfix_text }}"
      rescue:
        - set_fact: {refusal: "{{ ansible_failed_result.msg }}"}
    - assert:
        that:
          - (case.refused in refusal if 'refused' in case else refusal == '')
          - (text | hash != before) == ('has' in case)
          - "'refused' in case or murder_edit.changed != case.unchanged | default(false)"
          - case.has | default([]) | difference(text.splitlines() | map('trim')) == []
          - "'lacks' not in case or text is not search(case.lacks)"
        fail_msg: "case {{ item }}: {{ refusal }}"
        success_msg: "case {{ item }}: {{ refusal }}"
