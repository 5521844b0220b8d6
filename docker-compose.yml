# Three independent servers for a lease client: no replication, no cluster.
# With Compose 1.29, write `docker-compose` in place of `docker compose`.
#
#   docker compose up -d
#   cargo run -p leasehold-cli -- members create --endpoints redis://127.0.0.1:7001,redis://127.0.0.1:7002,redis://127.0.0.1:7003
#   docker compose --profile observe down -v    # -v removes the data as well
#
# loadgen without Rust. The first use builds its image, and reports go to results/:
#   docker compose run --rm loadgen run --scenario gc-pause
#
# Prometheus at http://localhost:9090 and Grafana at http://localhost:3000, and a service for them to show:
#   docker compose --profile observe up -d
#   LEASEHOLD_ENDPOINTS=redis://127.0.0.1:7001,redis://127.0.0.1:7002,redis://127.0.0.1:7003 cargo run -p leasehold-once --example metrics -- 0.0.0.0:9464
#
# Settings belong in the file .env, which git ignores. If you give one to a single command, the next `up` undoes it.
#
# Other ports than 7001 to 7003. Choose them before you create the set, because servers at new addresses count as copies:
#   printf '%s\n' LEASEHOLD_PORT_1=7101 LEASEHOLD_PORT_2=7102 LEASEHOLD_PORT_3=7103 >>.env
#
# Valkey instead of Redis. Remove the data first, as above: neither promises to read the other's files.
#   echo LEASEHOLD_IMAGE=valkey/valkey:9 >>.env
#
# With passwords ("Passwords" in docs/deploy.md): write the users, also after each change of ~/leasehold-users:
#   deploy/users.sh --print >deploy/users.acl
# The servers run as another user, who must reach that file. It contains only hashes. On a host with SELinux, also run `chcon -R -t container_file_t deploy`:
#   chmod a+x deploy && chmod a+r deploy/users.acl
# Name that file and the user of the health checks, and start again. This restarts all three, which pauses grants for 31 s:
#   printf '%s\n' LEASEHOLD_USERS=/etc/leasehold/users.acl LEASEHOLD_USER=leasehold-operator >>.env && chmod 600 .env
#   sed -n 's/^ACL SETUSER leasehold-operator .*>/LEASEHOLD_PASSWORD=/p' ~/leasehold-users >>.env
#   docker compose up -d
#
# One machine is for trying things out. In production each server has a machine of its own: three processes that
# share a power supply fail together, and a step of their shared clock can give a lease to two holders.

x-image: &image ${LEASEHOLD_IMAGE:-redis:8}

x-server: &server
  image: *image
  # Options only: the image's entrypoint puts its own server program in front, Redis or Valkey.
  command:
    # A restarted server keeps its place in the set, its largest fencing token, and the starts of scheduled jobs.
    - --appendonly
    - "yes"
    # A crash of the machine can lose the last second. A restarted server catches up or waits in any case, so a flush
    # with every write ("always") would only cost time.
    - --appendfsync
    - everysec
    # No snapshots beside it: one from minutes ago could bring back an earlier set.
    - --save
    - ""
    # An evicted key would be missing after a restart. When memory is full, a server had better refuse only new leases ...
    - --maxmemory-policy
    - noeviction
    # ... before the system kills it. A quarter of this holds some 220,000 leases.
    - --maxmemory
    - 256mb
    - --databases
    - "1"
    # Protected mode would refuse everybody outside the container. Who gets in is decided by the ports below.
    - --protected-mode
    - "no"
    - --aclfile
    - "${LEASEHOLD_USERS:-}"
  environment:
    # The user of the health check. Without passwords, everybody is the default user.
    LEASEHOLD_USER: "${LEASEHOLD_USER:-default}"
    REDISCLI_AUTH: "${LEASEHOLD_PASSWORD:-}"
  healthcheck:
    # A server is healthy if it may vote. So a rolling restart that waits for health never stops two votes at once.
    # A server without the function library, or without a set, has not voted yet: there it is enough that it answers.
    test:
      - CMD-SHELL
      - |
        state=$$(redis-cli --user "$$LEASEHOLD_USER" -e FCALL lh_ready 0 2>&1)
        status=$$?
        echo "$$state"
        case "$$state" in
          # redis-cli goes on after a failed login, so a server that has lost its passwords would pass.
          *"AUTH failed"*) exit 1 ;;
          *"Function not found"* | *"belongs to no set"*) redis-cli --user "$$LEASEHOLD_USER" -e ping ;;
          *) exit "$$status" ;;
        esac
    # Each check starts several processes. Once a second, the three would take up to half of a core.
    interval: 5s
    timeout: 2s
    retries: 3
    # A server that cannot catch up does not vote for slightly longer than the set's longest TTL, which is at most 30 s. That is no failure.
    start_period: 40s
  restart: unless-stopped

services:
  redis-1:
    <<: *server
    # Bound to loopback: there is no password here, so nobody else on the network may reach it.
    ports: ["127.0.0.1:${LEASEHOLD_PORT_1:-7001}:6379"]
    volumes: ["redis-1:/data", "./deploy:/etc/leasehold:ro"]
  redis-2:
    <<: *server
    ports: ["127.0.0.1:${LEASEHOLD_PORT_2:-7002}:6379"]
    volumes: ["redis-2:/data", "./deploy:/etc/leasehold:ro"]
  redis-3:
    <<: *server
    ports: ["127.0.0.1:${LEASEHOLD_PORT_3:-7003}:6379"]
    volumes: ["redis-3:/data", "./deploy:/etc/leasehold:ro"]

  # It reaches the three servers without Docker's proxy, and runs as the owner of results/.
  loadgen:
    build: .
    profiles: ["loadgen"]
    init: true
    working_dir: /home/loadgen
    volumes: ["./results:/home/loadgen/results"]
    environment:
      LEASEHOLD_USER: "${LEASEHOLD_USER:-}"
      LEASEHOLD_PASSWORD: "${LEASEHOLD_PASSWORD:-}"
      # These share loadgen's processors, so their time is no disturbance.
      LOADGEN_NEIGHBOURS: redis-1 redis-2 redis-3
    entrypoint:
      - sh
      - -euc
      - |
        case " $$* " in
          *" --endpoints"* | *" --memory "* | *" --servers"*) ;;
          " run "* | " suite "* | " capacity "* | " rates "* | " contention "*)
            set -- "$$@" --endpoints redis://redis-1:6379,redis://redis-2:6379,redis://redis-3:6379 ;;
        esac
        exec setpriv --reuid "$$(stat -c %u results)" --regid "$$(stat -c %g results)" --clear-groups loadgen "$$@"
      - loadgen

  # Alerts and their faults: docs/runbooks.md.
  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: ["observe"]
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./deploy/prometheus:/etc/prometheus:ro"]
    # The services that it scrapes run on this machine, outside of containers.
    extra_hosts: ["host.docker.internal:host-gateway"]
  grafana:
    image: grafana/grafana:12.1.0
    profiles: ["observe"]
    ports: ["127.0.0.1:3000:3000"]
    environment:
      # Everybody who reaches the port may look. It is bound to loopback.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/dashboards:/var/lib/grafana/dashboards:ro

# A recreated container finds its data again. Compose puts the project's name in front, by default that of this folder.
# A fixed `name:` would let `down -v` in any other project delete this data.
volumes:
  redis-1:
  redis-2:
  redis-3:
