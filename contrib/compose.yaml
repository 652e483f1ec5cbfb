# Three instances on one machine, for trying things out. contrib/README.md explains this file.
#
#   export RAFTLOCK_SECRET="$(raftlock secret)"
#   docker compose -f contrib/compose.yaml up -d
#   docker compose -f contrib/compose.yaml exec raftlock /raftlock init --pause 30s
services:
  raftlock:
    build: {context: .., dockerfile: contrib/Dockerfile}
    deploy: {replicas: 3}
    restart: unless-stopped
    # Like any process with raftlock, it needs up to 30 s from SIGTERM.
    stop_grace_period: 30s
    environment:
      RAFTLOCK_JOIN: raftlock:7101
      RAFTLOCK_ENDPOINTS: raftlock:7101
      RAFTLOCK_SECRET: ${RAFTLOCK_SECRET:?run raftlock secret}
      RAFTLOCK_EPHEMERAL: "true" # a container that is scaled away does not return
