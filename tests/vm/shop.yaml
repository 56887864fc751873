# The stack of shop.sh. One machine has no replica of the site, so its requests cross the wire.
services:
  web:
    image: shop
    command: [httpd, -f, -p, "8000", -h, /shop]
    volumes: ["/bin:/bin:ro"]
    ports: ["8080:8000"]
    x-ports: [{host: shop.test, target: 8000, certificate: site}]
    deploy: {replicas: 2, placement: {constraints: [node.hostname!=vm1]}}
  db:
    image: shop
    command: [postgres, -D, /database, -h, 0.0.0.0, -k, ""]
    user: "65534"
    volumes: ["/bin:/bin:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", "/usr:/usr:ro", "/database:/database"]
    deploy: {placement: {constraints: [node.hostname==vm2]}}
  # It uses one connection for all rows, which are larger than a packet. A failure ends the container.
  reader:
    image: shop
    command:
      - dash
      - -c
      - |
        until psql -c ''; do sleep 2; done
        printf '%s\n' "select repeat('marker-of-row', 400) \watch 0.5" | psql -XqAt >/out/rows
    environment: {PGHOST: db, PGUSER: test, PGDATABASE: postgres}
    volumes: ["/bin:/bin:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", "/tmp:/out"]
    deploy: {placement: {constraints: [node.hostname==vm1]}}
secrets:
  site: {file: ./site.pem}
