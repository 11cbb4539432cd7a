---
argument_specs:
  main:
    short_description: Install, configure and upgrade a WolfScale cluster or Galera bridge
    options:
      wolfscale_package:
        description: The .deb, or for hosts with dnf the RPM, on the control node.
        type: path
        required: true
      wolfscale_secret:
        description:
          - The secret from which the members derive their certificates, of at least 32 characters.
          - Several lines rotate it. The first signs, and all are trusted.
        type: str
        required: true
        no_log: true
      wolfscale_password:
        description: The password of database.user, which is the application's account in a cluster and the agent's in a bridge.
        type: str
        required: true
        no_log: true
      wolfscale_mode:
        description: Whether the hosts form a cluster of MariaDB servers, or a bridge between Galera clusters.
        type: str
        choices: [cluster, bridge]
        default: cluster
      wolfscale_hosts:
        description:
          - The inventory names of all members. The first creates the cluster; on a bridge, the site with data does.
          - By default, the group wolfscale.
        type: list
        elements: str
      wolfscale_address:
        description:
          - The name or address at which other members reach this host, with an IPv6 address in brackets.
          - By default, its inventory name. Set it in the inventory.
        type: str
      wolfscale_port:
        description: The port for other members. Set it in the inventory.
        type: int
        default: 7654
      wolfscale_role:
        description:
          - The role with which this host joins. Set it in the inventory.
          - By default voter. On a bridge, only a witness needs it.
        type: str
        choices: [voter, learner, witness]
      wolfscale_settings:
        description: Further settings, by section. They override those of the role, and null removes one.
        type: dict
        default: {}
      wolfscale_host_settings:
        description: Settings of one host, merged over wolfscale_settings.
        type: dict
        default: {}
      wolfscale_files:
        description: Keys, tokens and certificates to put beside the configuration, as file name and content.
        type: dict
        default: {}
        no_log: true
      wolfscale_mariadb_packages:
        description: The MariaDB packages to install on a new host. By default, those that its mode and role need.
        type: list
        elements: str
      wolfscale_timeout_seconds:
        description: How long to wait for a host to become healthy, and for the other voters before a restart.
        type: int
        default: 600
      wolfscale_galera_nodes:
        description: For a bridge, some or all Galera nodes of this host's site.
        type: list
        elements: dict
        default: []
        options:
          host:
            description: The node's name or address.
            type: str
            required: true
          port:
            description: The port of MariaDB, by default 3306.
            type: int
          weight:
            description: The agent uses the healthy node with the highest weight, by default 100.
            type: int
      wolfscale_galera_admin:
        description: For a bridge, an account with all privileges that can log in to the Galera nodes from this host.
        type: str
        default: root
      wolfscale_galera_admin_password:
        description: The password of that account. It is not stored on the host.
        type: str
        no_log: true
      wolfscale_site_number:
        description:
          - For a bridge, the GTID domain of a Galera cluster that has none yet.
          - By default, this host's position in wolfscale_hosts.
        type: int
      wolfscale_option_file:
        description:
          - For a bridge, where on the control node to save the option file for this site's Galera nodes.
          - By default, option-files/HOST/99-wolfscale.cnf beside the playbook.
        type: path
