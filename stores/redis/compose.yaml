# One server for development: `docker compose up`. It loses no confirmed write when it crashes.
services:
  redis:
    image: valkey/valkey:9
    command: >-
      valkey-server --appendonly yes --appendfsync always
      --maxmemory 512mb --maxmemory-policy noeviction
    ports:
      - "127.0.0.1:6379:6379"
    volumes:
      - redis-data:/data
volumes:
  redis-data:
