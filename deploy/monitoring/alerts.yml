# Alert rules for swarmd clusters. Each alert names the command to run. `swarmctl doctor` shows the affected hosts and the fix.
groups:
  - name: swarmd
    rules:
      # Managers that restart without a leader do not know which others are missing, and report no problem then.
      - alert: SwarmdQuorumLost
        expr: >-
          max by (job) (swarmd_cluster_findings{code="quorum-lost"}) > 0
          or max by (job) (swarmd_raft_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The managers of {{ $labels.job }} have no quorum
          description: >-
            Nothing can be created, changed or removed. Running containers keep running.
            Run `swarmctl doctor` on a manager that is up.

      - alert: SwarmdManagerLocked
        expr: swarmd_membership{state="locked"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The manager on {{ $labels.instance }} is locked
          description: It restarted and is waiting for the unlock key. Run `swarmctl unlock` on that host.

      - alert: SwarmdBroken
        expr: max by (job, code) (swarmd_cluster_findings{severity="broken", code!="quorum-lost"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has a problem: {{ $labels.code }}"
          description: Part of the cluster is not working. Run `swarmctl doctor` on a manager.

      - alert: SwarmdAtRisk
        expr: max by (job, code) (swarmd_cluster_findings{severity="risk"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} is at risk: {{ $labels.code }}"
          description: Everything works, but the next failure may cause an outage. Run `swarmctl doctor` on a manager.

      - alert: SwarmdServiceShort
        expr: >-
          max by (job, service) (swarmd_service_containers_running)
          < max by (job, service) (swarmd_service_containers_wanted)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: service {{ $labels.service }} has fewer running tasks than desired"
          description: Run `swarmctl doctor` on a manager to see why the tasks are not running.

      - alert: SwarmdMemoryNearLimit
        expr: max by (job, service) (swarmd_task_memory_bytes / swarmd_task_memory_limit_bytes) > 0.9
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: a task of service {{ $labels.service }} uses over 90% of its memory limit"
          description: The kernel kills the task at its limit. Run `swarmctl service stats` on a manager.

      - alert: SwarmdSilent
        expr: up{job=~"swarmd.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: swarmd on {{ $labels.instance }} cannot be scraped
          description: >-
            Run `swarmctl node ls` on a manager. If the node is Down, start the host, or run `systemctl start swarmd` there.
            If it is Ready, check `metrics-addr` and the firewall there.
