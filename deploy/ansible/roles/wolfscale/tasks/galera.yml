---
- name: Create the agent's account, and set the Galera nodes up for a bridge
  ansible.builtin.command:
    cmd: >-
      wolfscale bridge create --yes --json --no-start
      --config {{ _wolfscale_staging }}/wolfscale.toml --output /etc/wolfscale/99-wolfscale.cnf
      --number {{ wolfscale_site_number }} --admin {{ wolfscale_galera_admin | quote }}
    stdin: "{{ wolfscale_galera_admin_password | default('') }}"
  register: wolfscale_preparation
  changed_when: true
  failed_when: false
  no_log: true

# no_log would hide the reason. A run that stops for restarts has a result too.
- name: Check that it succeeded
  ansible.builtin.assert:
    that: wolfscale_preparation.stdout != ''
    fail_msg: "{{ wolfscale_preparation.stderr }}"
    quiet: true

- name: Fetch the option file for the Galera nodes
  ansible.builtin.fetch:
    src: /etc/wolfscale/99-wolfscale.cnf
    dest: "{{ wolfscale_option_file }}"
    flat: true

- name: Check that no Galera node needs a restart
  ansible.builtin.assert:
    that: wolfscale_restarts == []
    fail_msg: >-
      Copy {{ wolfscale_option_file }} to {{ _wolfscale_node_option_file }} on all Galera nodes of this site.
      Restart these, one at a time: {{ wolfscale_restarts | join(', ') }}.
      Then run the playbook again, and copy the file once more.
    quiet: true
  vars:
    wolfscale_restarts: "{{ (wolfscale_preparation.stdout | from_json).restarts }}"
