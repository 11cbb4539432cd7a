---
_wolfscale_staging: /etc/wolfscale/staged
_wolfscale_uses_apt: "{{ ansible_facts.pkg_mgr | default('apt') == 'apt' }}"
_wolfscale_package: /var/cache/wolfscale.{{ 'deb' if _wolfscale_uses_apt else 'rpm' }}
_wolfscale_node_option_file: >-
  {{ '/etc/mysql/mariadb.conf.d/99-wolfscale.cnf' if _wolfscale_uses_apt else '/etc/my.cnf.d/zz-wolfscale.cnf' }}
_wolfscale_header: "# Managed by Ansible."
_wolfscale_retries: "{{ wolfscale_timeout_seconds | int // 2 }}"
_wolfscale_has_galera: "{{ wolfscale_mode == 'bridge' and wolfscale_role != 'witness' }}"

# Other hosts are known from the inventory alone, so that --limit does not change the result.
_wolfscale_peers: >-
  {% for host in wolfscale_hosts %}
  {{ hostvars[host].wolfscale_address | default(host) }}:{{ hostvars[host].wolfscale_port | default(7654) }}
  {% endfor %}

_wolfscale_secrets: "{{ wolfscale_files | combine({'secret': wolfscale_secret, 'password': wolfscale_password}) }}"

# Files are named relative to the configuration, so that a staged copy is checked with its own secrets.
_wolfscale_base_settings:
  node:
    id: "{{ inventory_hostname }}"
    role: "{{ wolfscale_role }}"
    bind_address: "{{ '[::]' if wolfscale_address.startswith('[') else '0.0.0.0' }}:{{ wolfscale_port }}"
    advertise_address: "{{ wolfscale_address }}:{{ wolfscale_port }}"
  cluster:
    auto_bootstrap: true
    peers: "{{ _wolfscale_peers.split() }}"
    secret_file: secret
  database:
    password_file: password
  api:
    loopback_role: monitor
  proxy:
    enabled: "{{ wolfscale_role != 'witness' }}"
    tunnel: true

_wolfscale_bridge_settings:
  replication:
    mode: async
  cluster:
    election_timeout_min_ms: 5000
    election_timeout_max_ms: 10000

_wolfscale_galera_settings:
  galera:
    endpoint: "{{ wolfscale_galera_nodes }}"
  relay:
    bind_address: 0.0.0.0:7656
    advertise_address: "{{ wolfscale_address }}:7656"

_wolfscale_configuration: >-
  {{ _wolfscale_base_settings | combine(
       _wolfscale_bridge_settings if wolfscale_mode == 'bridge' else {},
       _wolfscale_galera_settings if _wolfscale_has_galera else {},
       wolfscale_settings, wolfscale_host_settings, recursive=true) }}

# An agent that still waits for its peers, or fails to start, is only "activating".
_wolfscale_is_running: "{{ wolfscale_service.status.ActiveState | default('') in ['active', 'reloading'] }}"

# What this host's agent last reported in `wolfscale members --json`.
_wolfscale_view: >-
  {{ wolfscale_members.stdout | from_json if wolfscale_members.rc == 0 else {'leader_id': none, 'members': []} }}
_wolfscale_self: "{{ _wolfscale_view.members | selectattr('id', '==', _wolfscale_configuration.node.id) }}"
_wolfscale_works: >-
  {{ _wolfscale_view.leader_id is not none and _wolfscale_self | selectattr('state', 'in', ['active', 'lagging']) | length == 1 }}
_wolfscale_leads: "{{ _wolfscale_view.primary_id | default(_wolfscale_view.leader_id) == _wolfscale_configuration.node.id }}"
_wolfscale_missing_voters: >-
  {{ _wolfscale_view.members | reject('in', _wolfscale_self) | rejectattr('role', '==', 'learner')
     | rejectattr('state', '==', 'active') | map(attribute='id') }}
