# Two Galera clusters of three nodes and a bridge between them, on one machine. See docs/deploy/containers.md.
#   docker compose up -d --wait
# The Galera nodes stand in for your own clusters. They use the agent's image, whose MariaDB includes Galera.
name: wolfscale-bridge

x-container: &container
  image: wolfscale:latest           # built by scripts/image.sh
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-settings: &settings               # the same at both sites
  WOLFSCALE_REPLICATION_MODE: async
  WOLFSCALE_CLUSTER_PEERS: bridge-a:7654,bridge-b:7654    # of two empty sites, the first becomes the primary
  WOLFSCALE_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
  WOLFSCALE_DATABASE_USER: bridge
  WOLFSCALE_DATABASE_PASSWORD_FILE: /run/secrets/bridge-password
  WOLFSCALE_API_TOKEN_FILE: /run/secrets/api-token
  WOLFSCALE_RELAY_BIND_ADDRESS: 0.0.0.0:7656

x-agent: &agent
  <<: *container
  healthcheck:
    test: [CMD, wolfscale, health]
    interval: 5s
    timeout: 15s
    start_period: 10m
  mem_limit: 512m
  restart: unless-stopped
  stop_grace_period: 2m

# Creates the agent's account on a site's nodes, writes the option file for their next start, and exits.
# The account is for any host, because the agent's address changes. Only this site's network reaches the nodes.
x-prepare: &prepare
  <<: *container
  entrypoint:
    - wolfscale
    - bridge
    - prepare
    - --account-host=%
    - --admin-password-file=/run/secrets/root-password
    - --output=/var/lib/wolfscale/wolfscale.cnf

# Each node depends on the one before it. So they stop in turn, and the last one can restart its cluster.
x-galera: &galera
  <<: *container
  entrypoint: [tini, --, bash, /galera/start-node.sh]
  healthcheck:
    test: [CMD-SHELL, 'mariadb --defaults-file=/galera/my.cnf -e "SHOW STATUS LIKE ''wsrep_local_state_comment''" | grep -q Synced']
    interval: 5s
    timeout: 15s
    start_period: 10m
  mem_limit: 512m
  restart: unless-stopped
  stop_grace_period: 15m

services:
  # Generates the secrets at the first start, and exits.
  secrets:
    <<: *container
    entrypoint:
      - sh
      - -ec
      - |
        cd /var/lib/wolfscale
        umask 077
        for name in cluster-secret app-password api-token bridge-password root-password; do
          test -s $$name || openssl rand -hex -out $$name 32
        done
        sync -f .
    network_mode: none
    volumes: [secrets:/var/lib/wolfscale]

  # Site A

  bridge-a:
    <<: *agent
    hostname: bridge-a
    environment: &site-a
      <<: *settings
      WOLFSCALE_NODE_SITE: a
      WOLFSCALE_GALERA_ENDPOINTS: galera-a1,galera-a2,galera-a3
      WOLFSCALE_RELAY_ADVERTISE_ADDRESS: bridge-a:7656
    depends_on:
      prepare-a: {condition: service_completed_successfully}
    networks: [site-a, wan]
    ports: ["127.0.0.1:8011:8007", "127.0.0.1:8091:8080"]
    volumes: [bridge-a:/var/lib/wolfscale, secrets:/run/secrets:ro]

  prepare-a:
    <<: *prepare
    command: [--number=1]
    environment: *site-a
    depends_on:
      galera-a1: {condition: service_healthy}
      galera-a2: {condition: service_healthy}
      galera-a3: {condition: service_healthy}
    networks: [site-a]
    volumes: [options-a:/var/lib/wolfscale, secrets:/run/secrets:ro]

  galera-a1:
    <<: *galera
    command: [a, "1"]
    depends_on:
      secrets: {condition: service_completed_successfully}
    networks: [site-a]
    volumes: [galera-a1:/var/lib/wolfscale, options-a:/options:ro, ./galera:/galera:ro, secrets:/run/secrets:ro]

  galera-a2:
    <<: *galera
    command: [a, "2"]
    depends_on: [galera-a1]
    networks: [site-a]
    volumes: [galera-a2:/var/lib/wolfscale, options-a:/options:ro, ./galera:/galera:ro, secrets:/run/secrets:ro]

  galera-a3:
    <<: *galera
    command: [a, "3"]
    depends_on: [galera-a2]
    networks: [site-a]
    volumes: [galera-a3:/var/lib/wolfscale, options-a:/options:ro, ./galera:/galera:ro, secrets:/run/secrets:ro]

  # Site B

  bridge-b:
    <<: *agent
    hostname: bridge-b
    environment: &site-b
      <<: *settings
      WOLFSCALE_NODE_SITE: b
      WOLFSCALE_GALERA_ENDPOINTS: galera-b1,galera-b2,galera-b3
      WOLFSCALE_RELAY_ADVERTISE_ADDRESS: bridge-b:7656
    depends_on:
      prepare-b: {condition: service_completed_successfully}
    networks: [site-b, wan]
    ports: ["127.0.0.1:8012:8007", "127.0.0.1:8092:8080"]
    volumes: [bridge-b:/var/lib/wolfscale, secrets:/run/secrets:ro]

  prepare-b:
    <<: *prepare
    command: [--number=2]
    environment: *site-b
    depends_on:
      galera-b1: {condition: service_healthy}
      galera-b2: {condition: service_healthy}
      galera-b3: {condition: service_healthy}
    networks: [site-b]
    volumes: [options-b:/var/lib/wolfscale, secrets:/run/secrets:ro]

  galera-b1:
    <<: *galera
    command: [b, "1"]
    depends_on:
      secrets: {condition: service_completed_successfully}
    networks: [site-b]
    volumes: [galera-b1:/var/lib/wolfscale, options-b:/options:ro, ./galera:/galera:ro, secrets:/run/secrets:ro]

  galera-b2:
    <<: *galera
    command: [b, "2"]
    depends_on: [galera-b1]
    networks: [site-b]
    volumes: [galera-b2:/var/lib/wolfscale, options-b:/options:ro, ./galera:/galera:ro, secrets:/run/secrets:ro]

  galera-b3:
    <<: *galera
    command: [b, "3"]
    depends_on: [galera-b2]
    networks: [site-b]
    volumes: [galera-b3:/var/lib/wolfscale, options-b:/options:ro, ./galera:/galera:ro, secrets:/run/secrets:ro]

networks:
  site-a:
  site-b:
  wan:

volumes:
  secrets:
  bridge-a:
  options-a:
  galera-a1:
  galera-a2:
  galera-a3:
  bridge-b:
  options-b:
  galera-b1:
  galera-b2:
  galera-b3:
