services:
  web:
    build: .
    x-ports: ["shop.example.com:8000/https"]
    secrets: [db_password]
    depends_on:
      db: {condition: service_healthy}
    pre_start:
      - command: [flask, migrate]
    deploy:
      replicas: 3
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
      interval: 5s
      start_period: 2m
    deploy:
      placement: {constraints: ["node.hostname == host2"]}
volumes:
  data: {x-backup: "@hourly"}
secrets:
  db_password: {file: ./db_password}
