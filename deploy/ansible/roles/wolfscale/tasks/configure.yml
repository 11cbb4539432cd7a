---
# The files are checked in a staging folder, and replace those in use only if they pass.
- name: Remove the staged files of a refused run
  ansible.builtin.file:
    path: "{{ _wolfscale_staging }}"
    state: absent

- name: Create the staging folder
  ansible.builtin.file:
    path: "{{ _wolfscale_staging }}"
    state: directory
    owner: wolfscale
    group: wolfscale
    mode: "0700"

- name: Stage the files
  ansible.builtin.import_tasks: files.yml
  diff: false
  vars:
    wolfscale_folder: "{{ _wolfscale_staging }}"

- name: Prepare the Galera cluster
  ansible.builtin.include_tasks: galera.yml
  when: _wolfscale_has_galera and (wolfscale_plan.has_new_password or not _wolfscale_is_running)

# This also switches off the system's own MariaDB service on port 3306, or fails if that holds data.
- name: Check the staged files
  ansible.builtin.command: wolfscale-setup --yes --prepare {{ _wolfscale_staging }}/wolfscale.toml
  register: wolfscale_check
  changed_when: "'Switched it off' in wolfscale_check.stdout"

# One task, so that an interrupted run cannot leave an agent running with older files. A first start
# must not block: it ends only when all peers run, and there may be more hosts than forks.
- name: Start the agent with these files
  ansible.builtin.shell: |
    set -e
    sync {{ _wolfscale_staging }}/*
    mv {{ _wolfscale_staging }}/* /etc/wolfscale
    rmdir {{ _wolfscale_staging }}
    systemctl {{ 'restart' if wolfscale_plan.needs_files else 'start' }} {{ '' if _wolfscale_is_running else '--no-block' }} wolfscale
  changed_when: true
