# Three nodes on one Docker host. Setup: docs/operations/docker.md, "Three nodes".
name: holdfast

x-node: &node
  build:
    context: ../..
    dockerfile: docs/deploy/Dockerfile
  restart: unless-stopped
  # A node usually exits within seconds. In a larger cluster it may stay until others have its data.
  stop_grace_period: 1h
  # A node budgets 90% of this limit. Without one, each of the three would take half of the host's memory.
  mem_limit: 2g
  read_only: true
  environment:
    HOLDFAST_CLUSTER_SECRET: ${HOLDFAST_CLUSTER_SECRET:?set it to the output of holdfast secret new}
    HOLDFAST_CLIENT_TOKEN: ${HOLDFAST_CLIENT_TOKEN?set it to another output of holdfast secret new}
    HOLDFAST_ADMIN_TOKEN: ${HOLDFAST_ADMIN_TOKEN:?set it to a third output of holdfast secret new}
    # For an upgrade whose clients have no token yet, set this to true, and HOLDFAST_CLIENT_TOKEN to nothing.
    HOLDFAST_ALLOW_ANONYMOUS: ${HOLDFAST_ALLOW_ANONYMOUS:-false}
    HOLDFAST_COPIES: "3"

# The host name is the node id, and also the name under which the other containers reach the node.
# On one host the zones protect from nothing; on several, name each node's rack or availability zone.
services:
  n1:
    <<: *node
    hostname: n1
    command: [serve, --bind=0.0.0.0, --advertise=n1, --zone=a, --bootstrap-expect=3, "--join=n1,n2,n3"]
    ports: ["127.0.0.1:4222:4222", "127.0.0.1:8222:8222"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    hostname: n2
    command: [serve, --bind=0.0.0.0, --advertise=n2, --zone=b, --bootstrap-expect=3, "--join=n1,n2,n3"]
    ports: ["127.0.0.1:4223:4222", "127.0.0.1:8223:8222"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    hostname: n3
    command: [serve, --bind=0.0.0.0, --advertise=n3, --zone=c, --bootstrap-expect=3, "--join=n1,n2,n3"]
    ports: ["127.0.0.1:4224:4222", "127.0.0.1:8224:8222"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
