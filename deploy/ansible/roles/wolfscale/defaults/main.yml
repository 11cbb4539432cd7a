---
# meta/argument_specs.yml describes these variables.
wolfscale_mode: cluster
wolfscale_hosts: "{{ groups['wolfscale'] }}"
wolfscale_address: "{{ inventory_hostname }}"
wolfscale_port: 7654
wolfscale_role: voter
wolfscale_settings: {}
wolfscale_host_settings: {}
wolfscale_files: {}
wolfscale_mariadb_packages: >-
  {{ [] if wolfscale_role == 'witness'
     else ['mariadb-client' if _wolfscale_uses_apt else 'mariadb'] if wolfscale_mode == 'bridge'
     else ['mariadb-server', 'mariadb-backup'] }}
wolfscale_timeout_seconds: 600

wolfscale_galera_nodes: []
wolfscale_galera_admin: root
wolfscale_site_number: "{{ wolfscale_hosts.index(inventory_hostname) + 1 }}"
wolfscale_option_file: "{{ playbook_dir }}/option-files/{{ inventory_hostname }}/99-wolfscale.cnf"
