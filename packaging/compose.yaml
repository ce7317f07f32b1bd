# Three nodes on one machine: docs/deploy/containers.md. No port is published, because TLS is off.
name: palisade

x-node: &node
  image: palisade:0.2.0
  # The image is built locally. One of this name in a registry would be somebody else's.
  pull_policy: never
  environment:
    PALISADE_CLUSTER_NAME: "compose"
    PALISADE_PEERS: "1=palisade-1:7400,2=palisade-2:7400,3=palisade-3:7400"
    PALISADE_LISTEN: "0.0.0.0:7400"
    PALISADE_HTTP: "0.0.0.0:7700"
    PALISADE_INSECURE: "yes"
    PALISADE_REPLACE: "yes"
    # For commands that are run with `docker compose exec`.
    PALISADE_ENDPOINTS: "palisade-1:7400,palisade-2:7400,palisade-3:7400"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 131072
  restart: unless-stopped
  # A node takes at most 10 s to stop.
  stop_grace_period: 20s
  healthcheck:
    test: [CMD, wget, -qO-, "http://127.0.0.1:7500/readyz"]
    interval: 5s
    timeout: 3s
    start_period: 1m

services:
  # Creates the cluster on `docker compose up`. Docker never restarts this service.
  format:
    <<: *node
    entrypoint: [sh, -c]
    # With status 78, nothing was changed: the cluster exists, or a variable is wrong, which the nodes report too.
    command: ["palisade format --node 1 /var/lib/palisade || [ $$? = 78 ]"]
    restart: "no"
    healthcheck: { disable: true }
    volumes: ["data-1:/var/lib/palisade"]
  palisade-1:
    <<: *node
    hostname: palisade-1
    depends_on:
      format: { condition: service_completed_successfully }
    volumes: ["data-1:/var/lib/palisade"]
  palisade-2:
    <<: *node
    hostname: palisade-2
    volumes: ["data-2:/var/lib/palisade"]
  palisade-3:
    <<: *node
    hostname: palisade-3
    volumes: ["data-3:/var/lib/palisade"]

volumes:
  data-1:
  data-2:
  data-3:
