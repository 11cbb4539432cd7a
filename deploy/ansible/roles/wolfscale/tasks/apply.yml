---
# Installs the package and the configuration, and returns when the agent works with them.

# An agent without a leader is in no majority, so its restart cannot break one.
- name: Wait until all other voters are active
  ansible.builtin.command: wolfscale members --json
  register: wolfscale_members
  until: wolfscale_members.rc == 0 and (_wolfscale_view.leader_id is none or _wolfscale_missing_voters == [])
  retries: "{{ _wolfscale_retries }}"
  delay: 2
  changed_when: false
  when: _wolfscale_is_running

- name: Install MariaDB with dnf
  ansible.builtin.dnf:
    name: "{{ wolfscale_mariadb_packages }}"
    install_weak_deps: false
  when: not _wolfscale_is_running and not _wolfscale_uses_apt

- name: Install MariaDB with apt
  ansible.builtin.apt:
    name: "{{ wolfscale_mariadb_packages }}"
    cache_valid_time: 3600
    install_recommends: false
    # Never replace another database server.
    fail_on_autoremove: true
  when: not _wolfscale_is_running and _wolfscale_uses_apt

# On an upgrade, the package hands leadership over and restarts the agent. The database keeps running.
- name: Install the package
  ansible.builtin.import_tasks: package.yml
  when: wolfscale_plan.needs_package

- name: Install the configuration
  ansible.builtin.include_tasks: configure.yml
  when: wolfscale_plan.needs_files or not _wolfscale_is_running

- name: Enable the service
  ansible.builtin.systemd_service:
    name: wolfscale
    enabled: true

- name: Wait until this host is healthy
  ansible.builtin.shell: wolfscale health >&2 && wolfscale members --json
  register: wolfscale_members
  until: _wolfscale_works
  retries: "{{ _wolfscale_retries }}"
  delay: 2
  changed_when: false
