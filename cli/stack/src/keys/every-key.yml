# Every supported key, with a value that changes the stack. Mappings are in flow style, so that a test can insert a key before any other.
{
  include: [{path: other.yml, project_directory: sub, env_file: a.env}],
  services: {
    app: {
      image: app, cap_add: [NET_ADMIN], cap_drop: [ALL], command: run, entrypoint: sh, container_name: my-app, cpus: 1,
      configs: [{source: c, target: /c, uid: "1", gid: "1", mode: 0400}, external],
      secrets: [{source: s, target: t, uid: "1", gid: "1", mode: 0400}, external, variable],
      depends_on: {db: {condition: service_healthy, required: false}},
      devices: [{source: /dev/a, target: /dev/b, permissions: r}],
      dns: 10.0.0.1, dns_opt: [rotate], dns_search: example.com,
      env_file: [{path: a.env}, {path: missing.env, required: false}, {path: quoted.env, format: raw}, other.env], environment: [B=1],
      extends: {file: base.yml, service: base}, extra_hosts: [h=10.0.0.2], group_add: [audio],
      gpus: [{capabilities: [video], count: 1, driver: nvidia, options: {a: b}}, {device_ids: ["0"]}],
      healthcheck: {test: "true", interval: 1s, retries: 1, start_interval: 1s, start_period: 1s, timeout: 1s},
      hostname: h, init: true, label_file: a.env, labels: [a=b], links: ["db:store"], logging: {driver: local, options: {a: b}},
      mem_limit: 64m, mem_reservation: 32m, mem_swappiness: 1, memswap_limit: 128m, oom_score_adj: 1, pids_limit: 9,
      networks: {default: , own: {aliases: [a], driver_opts: {com.docker.network.endpoint.sysctls: a=1}}, external: },
      platform: linux/amd64, privileged: true, read_only: true, restart: "no", scale: 2,
      ports: [{target: 1, published: 1, protocol: udp, mode: host}, {target: 2, host_ip: 127.0.0.1}],
      x-ports: [
        {host: a.example.com, path: /a, target: 1, backend: h2c, strip_path: true, certificate: external, basic_auth: external},
        {host: b.example.com, protocol: http, redirect_to: a.example.com}
      ],
      pre_start: [{command: migrate, environment: [C=1], image: tool, privileged: true, user: root, working_dir: /, x-timeout: 1h}],
      deploy: {update_config: {x-canary: 1}},
      security_opt: [no-new-privileges], shm_size: 1m, stdin_open: true, stop_grace_period: 1s, stop_signal: SIGINT,
      sysctls: [a=1], tmpfs: /run, tty: true, ulimits: {nofile: {soft: 1, hard: 2}}, user: app, working_dir: /app,
      volumes: [
        {type: bind, source: /a, target: /a, read_only: true, bind: {create_host_path: false, propagation: shared, recursive: disabled}},
        {type: tmpfs, target: /b, tmpfs: {mode: 0700, size: 1m}},
        {type: volume, source: own, target: /d, volume: {labels: [c=d], nocopy: true, subpath: a}},
        {type: image, source: assets, target: /f, image: {subpath: a}},
        "external:/e"
      ]
    },
    db: {
      healthcheck: {disable: true},
      build: {
        context: db, dockerfile: Other, target: t, args: [A=1], labels: [a=b], additional_contexts: [base=service:debug],
        secrets: [{source: s, target: t}], ssh: [default], cache_from: [a], cache_to: [a], no_cache: true, no_cache_filter: [a], pull: true,
        network: none, extra_hosts: [h=10.0.0.2], shm_size: 1m, ulimits: {nofile: {soft: 1, hard: 2}}, platforms: [linux/amd64],
        entitlements: [network.host], privileged: true
      },
      deploy: {
        endpoint_mode: dnsrr, labels: [a=b], mode: replicated-job, replicas: 2,
        placement: {constraints: [node.role==manager], max_replicas_per_node: 1, preferences: [{spread: node.labels.a}]},
        resources: {
          limits: {cpus: 1, memory: 64m, pids: 9},
          reservations: {
            cpus: 1, memory: 32m, devices: [{capabilities: [gpu]}],
            generic_resources: [{discrete_resource_spec: {kind: gpu, value: 1}}]
          }
        },
        restart_policy: {condition: on-failure, delay: 1s, max_attempts: 1, window: 1s},
        rollback_config: {delay: 1s, failure_action: continue, max_failure_ratio: 0.5, monitor: 1s, order: start-first, parallelism: 2},
        update_config: {delay: 1s, failure_action: rollback, max_failure_ratio: 0.5, monitor: 1s, order: start-first, parallelism: 2}
      }
    },
    agent: {image: agent, build: {tags: [probe]}, pull_policy: build, network_mode: host},
    debug: {build: {dockerfile_inline: FROM scratch}, profiles: [debug]}
  },
  networks: {
    own: {
      name: own, attachable: true, enable_ipv6: true, internal: true, labels: [a=b], driver_opts: {encrypted: "true"},
      ipam: {config: [{subnet: 10.1.0.0/24, gateway: 10.1.0.9, ip_range: 10.1.0.0/25, aux_addresses: {a: 10.1.0.8}}]}
    },
    external: {external: {name: proxy}}
  },
  volumes: {own: {name: own, driver: nfs, driver_opts: {a: b}, labels: [a=b]},
    external: {external: true, x-backup: {schedule: "@daily", max_pause: 30s, timezone: Europe/Berlin}}},
  secrets: {s: {name: s, file: a.env, labels: [a=b], template_driver: golang}, variable: {environment: SET}, external: {external: true}},
  configs: {c: {content: text}, external: {external: true}},
  x-backup: "@daily",
  x-context: prod,
  x-env-file-format: compose
}
