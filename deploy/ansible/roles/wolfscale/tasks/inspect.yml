---
# Changes nothing that the agent uses, so all hosts run it at once.
- name: Check that this host is one of the members
  ansible.builtin.assert:
    that: inventory_hostname in wolfscale_hosts
    fail_msg: "{{ inventory_hostname }} is not in wolfscale_hosts."
    quiet: true

- name: Find the package manager
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", pkg_mgr]

- name: Check that the package fits this host
  ansible.builtin.assert:
    that: ansible_facts.pkg_mgr in ['apt', 'dnf', 'dnf5'] and (wolfscale_package is search('[.]rpm$')) != _wolfscale_uses_apt
    fail_msg: >-
      {{ inventory_hostname }} uses {{ ansible_facts.pkg_mgr }}, which cannot install {{ wolfscale_package }}.
      Set wolfscale_package to the .deb for hosts with apt, and to the .rpm for hosts with dnf.
    quiet: true

- name: Look for a configuration that this role did not write
  ansible.builtin.command: >-
    grep --no-messages --files-without-match '^{{ _wolfscale_header }}' /etc/wolfscale/wolfscale.toml /opt/wolfscale/wolfscale.toml
  register: wolfscale_foreign
  check_mode: false
  changed_when: false
  failed_when: false

- name: Refuse to take over another installation
  ansible.builtin.assert:
    that: wolfscale_foreign.stdout == ''
    fail_msg: "{{ wolfscale_foreign.stdout }} was not written by this role. Nothing was changed."
    quiet: true

- name: Check whether the agent runs
  ansible.builtin.systemd_service:
    name: wolfscale
  register: wolfscale_service

- name: Ask the agent for the members
  ansible.builtin.command: wolfscale members --json
  register: wolfscale_members
  check_mode: false
  changed_when: false
  failed_when: false
  when: _wolfscale_is_running

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ wolfscale_package }}"
    dest: "{{ _wolfscale_package }}"
    mode: "0644"
  register: wolfscale_package_copy
  diff: false

- name: Compare the installed package
  ansible.builtin.import_tasks: package.yml
  check_mode: true
  when: _wolfscale_is_running and not (ansible_check_mode and wolfscale_package_copy is changed)

- name: Compare the configuration
  ansible.builtin.import_tasks: files.yml
  check_mode: true
  vars:
    wolfscale_folder: /etc/wolfscale

- name: Plan
  ansible.builtin.set_fact:
    wolfscale_plan:
      host: "{{ inventory_hostname }}"
      needs_package: "{{ wolfscale_needs_package }}"
      needs_files: "{{ wolfscale_needs_files }}"
      needs_restart: "{{ _wolfscale_is_running and (wolfscale_needs_package or wolfscale_needs_files) }}"
      has_new_password: "{{ 'password' in wolfscale_secret_files.results | select('changed') | map(attribute='item') }}"
      # A broken host goes first: the change may repair it, and the others must wait for it anyway.
      rank: "{{ 0 if not (_wolfscale_is_running and _wolfscale_works) else 2 if _wolfscale_leads else 1 }}"
  vars:
    wolfscale_needs_package: "{{ not _wolfscale_is_running or wolfscale_deb is changed or wolfscale_rpm is changed }}"
    wolfscale_needs_files: "{{ wolfscale_secret_files is changed or wolfscale_configuration_file is changed }}"
  changed_when: not _wolfscale_is_running
