# Compose 2 reads this file first. It adds only the project's name to docker-compose.yml, where Compose 1 would refuse it.
# Without the name, the volumes would be named after this folder, and a set that has voted could come up empty.
#
# Compose warns that it has found two files. COMPOSE_FILE=docker-compose.yml in .env ends that; set it only together with
# COMPOSE_PROJECT_NAME=leasehold.

name: leasehold

services:
  redis-1: { extends: { file: docker-compose.yml, service: redis-1 } }
  redis-2: { extends: { file: docker-compose.yml, service: redis-2 } }
  redis-3: { extends: { file: docker-compose.yml, service: redis-3 } }
  # The profiles are repeated, so that `up` starts only the servers, whatever `extends` copies.
  loadgen: { extends: { file: docker-compose.yml, service: loadgen }, profiles: [loadgen] }
  prometheus: { extends: { file: docker-compose.yml, service: prometheus }, profiles: [observe] }
  grafana: { extends: { file: docker-compose.yml, service: grafana }, profiles: [observe] }

volumes:
  redis-1:
  redis-2:
  redis-3:
