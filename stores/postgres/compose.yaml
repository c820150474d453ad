# A server for development: docker compose up
# Connect to postgres://postgres:postgres@localhost:5432/postgres, or to port 6432 through a pooler.
services:
  postgres:
    image: postgres:18
    environment:
      POSTGRES_PASSWORD: postgres
    ports: ["127.0.0.1:5432:5432"]
    # A major version cannot open the files of another one, so the volume has the version in its name.
    volumes: ["data-18:/var/lib/postgresql"]
    healthcheck:
      test: ["CMD", "pg_isready", "--username", "postgres"]
      interval: 1s
      retries: 30
  pooler:
    image: edoburu/pgbouncer
    environment:
      DATABASE_URL: postgres://postgres:postgres@postgres:5432/postgres
      AUTH_TYPE: scram-sha-256
      POOL_MODE: transaction
      LISTEN_PORT: "6432"
    ports: ["127.0.0.1:6432:6432"]
    depends_on:
      postgres:
        condition: service_healthy
volumes:
  data-18:
