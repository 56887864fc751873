# Tests of alerts.yml: `promtool test rules alerts_test.yml`. Each alert has a case in which it fires, and one in which it does not.
rule_files:
  - alerts.yml

evaluation_interval: 30s

tests:
  - name: the quorum is lost
    interval: 30s
    input_series:
      # Only the second manager still knows the third, which is missing. In the second cluster a manager is cut off.
      - series: swarmd_raft_has_leader{job="swarmd",instance="host1"}
        values: 1x4 0x20
      - series: swarmd_raft_has_leader{job="swarmd",instance="host2"}
        values: 1x4 0x20
      - series: swarmd_cluster_findings{job="swarmd",instance="host2",code="quorum-lost",severity="broken"}
        values: _x5 1x20
      - series: swarmd_raft_has_leader{job="swarmd-b",instance="host8"}
        values: 0x25
      - series: swarmd_raft_has_leader{job="swarmd-b",instance="host9"}
        values: 1x25
    alert_rule_test:
      - alertname: SwarmdQuorumLost
        eval_time: 3m
        exp_alerts: []
      - alertname: SwarmdQuorumLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: swarmd, severity: critical}
            exp_annotations:
              summary: The managers of swarmd have no quorum
              description: >-
                Nothing can be created, changed or removed. Running containers keep running. Run `swarmctl doctor` on a manager that is up.
      # The lost quorum has an alert of its own.
      - alertname: SwarmdBroken
        eval_time: 10m
        exp_alerts: []

  - name: full disks take the quorum, although there is a leader
    interval: 30s
    input_series:
      - series: swarmd_raft_has_leader{job="swarmd",instance="host1"}
        values: 1x10
      - series: swarmd_cluster_findings{job="swarmd",instance="host1",code="quorum-lost",severity="broken"}
        values: 1x10
    alert_rule_test:
      - alertname: SwarmdQuorumLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: swarmd, severity: critical}
            exp_annotations:
              summary: The managers of swarmd have no quorum
              description: >-
                Nothing can be created, changed or removed. Running containers keep running. Run `swarmctl doctor` on a manager that is up.

  - name: a manager is locked after its restart
    interval: 30s
    input_series:
      - series: swarmd_membership{job="swarmd",instance="host1",state="locked"}
        values: 1x10
      - series: swarmd_membership{job="swarmd",instance="host2",state="locked"}
        values: 0x10
      - series: swarmd_membership{job="swarmd",instance="host2",state="manager"}
        values: 1x10
    alert_rule_test:
      - alertname: SwarmdManagerLocked
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: swarmd, instance: host1, state: locked, severity: critical}
            exp_annotations:
              summary: The manager on host1 is locked
              description: It restarted and is waiting for the unlock key. Run `swarmctl unlock` on that host.

  - name: two managers report the same broken nodes, and one reports a risk
    interval: 30s
    input_series:
      - series: swarmd_cluster_findings{job="swarmd",instance="host1",code="node-down",severity="broken"}
        values: 2x200
      - series: swarmd_cluster_findings{job="swarmd",instance="host2",code="node-down",severity="broken"}
        values: 2x200
      # This problem is fixed before the alert fires.
      - series: swarmd_cluster_findings{job="swarmd",instance="host1",code="interface-down",severity="broken"}
        values: 1x6 stale
      - series: swarmd_cluster_findings{job="swarmd",instance="host1",code="network-full",severity="risk"}
        values: 1x200
    alert_rule_test:
      - alertname: SwarmdBroken
        eval_time: 4m
        exp_alerts: []
      - alertname: SwarmdBroken
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: swarmd, code: node-down, severity: critical}
            exp_annotations:
              summary: "swarmd has a problem: node-down"
              description: Part of the cluster is not working. Run `swarmctl doctor` on a manager.
      - alertname: SwarmdAtRisk
        eval_time: 59m
        exp_alerts: []
      - alertname: SwarmdAtRisk
        eval_time: 61m
        exp_alerts:
          - exp_labels: {job: swarmd, code: network-full, severity: warning}
            exp_annotations:
              summary: "swarmd is at risk: network-full"
              description: Everything works, but the next failure may cause an outage. Run `swarmctl doctor` on a manager.

  - name: neither swarmd on one host nor another program gives metrics
    interval: 30s
    input_series:
      - series: up{job="swarmd",instance="host1"}
        values: 1x20
      - series: up{job="swarmd",instance="host2"}
        values: 0x20
      - series: up{job="node",instance="host1"}
        values: 0x20
    alert_rule_test:
      - alertname: SwarmdSilent
        eval_time: 4m
        exp_alerts: []
      - alertname: SwarmdSilent
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: swarmd, instance: host2, severity: warning}
            exp_annotations:
              summary: swarmd on host2 cannot be scraped
              description: >-
                Run `swarmctl node ls` on a manager. If the node is Down, start the host, or run `systemctl start swarmd` there.
                If it is Ready, check `metrics-addr` and the firewall there.

  - name: a service lacks a container for longer than an update takes
    interval: 1m
    input_series:
      - series: swarmd_service_containers_wanted{job="swarmd",instance="host1",service="shop_web"}
        values: 3x30
      - series: swarmd_service_containers_running{job="swarmd",instance="host1",service="shop_web"}
        values: 3x4 2x25
      - series: swarmd_service_containers_wanted{job="swarmd",instance="host1",service="shop_db"}
        values: 1x30
      - series: swarmd_service_containers_running{job="swarmd",instance="host1",service="shop_db"}
        values: 1x4 0x5 1x19
    alert_rule_test:
      - alertname: SwarmdServiceShort
        eval_time: 10m
        exp_alerts: []
      - alertname: SwarmdServiceShort
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: swarmd, service: shop_web, severity: warning}
            exp_annotations:
              summary: "swarmd: service shop_web has fewer running tasks than desired"
              description: Run `swarmctl doctor` on a manager to see why the tasks are not running.

  - name: one task stays near its memory limit, and another has no limit
    interval: 1m
    input_series:
      - series: swarmd_task_memory_bytes{job="swarmd",instance="host1",service="shop_web",task="a"}
        values: 50x9 95x20
      - series: swarmd_task_memory_limit_bytes{job="swarmd",instance="host1",service="shop_web",task="a"}
        values: 100x30
      - series: swarmd_task_memory_bytes{job="swarmd",instance="host1",service="shop_db",task="b"}
        values: 900x30
    alert_rule_test:
      - alertname: SwarmdMemoryNearLimit
        eval_time: 20m
        exp_alerts: []
      - alertname: SwarmdMemoryNearLimit
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: swarmd, service: shop_web, severity: warning}
            exp_annotations:
              summary: "swarmd: a task of service shop_web uses over 90% of its memory limit"
              description: The kernel kills the task at its limit. Run `swarmctl service stats` on a manager.

  - name: certificates for six days and for a year approach their expiry
    interval: 1m
    input_series:
      # The clock starts at 0. These have 2 days, 12 hours, 20 days and 13 days left.
      - series: swarmd_site_certificate_issued_timestamp_seconds{job="swarmd",instance="host1",host="short.test"}
        values: "-345600+0x30"
      - series: swarmd_site_certificate_expiry_timestamp_seconds{job="swarmd",instance="host1",host="short.test"}
        values: "172800+0x30"
      - series: swarmd_site_certificate_issued_timestamp_seconds{job="swarmd",instance="host1",host="short-late.test"}
        values: "-475200+0x30"
      - series: swarmd_site_certificate_expiry_timestamp_seconds{job="swarmd",instance="host1",host="short-late.test"}
        values: "43200+0x30"
      - series: swarmd_site_certificate_issued_timestamp_seconds{job="swarmd",instance="host1",host="long.test"}
        values: "-29808000+0x30"
      - series: swarmd_site_certificate_expiry_timestamp_seconds{job="swarmd",instance="host1",host="long.test"}
        values: "1728000+0x30"
      - series: swarmd_site_certificate_issued_timestamp_seconds{job="swarmd",instance="host1",host="long-late.test"}
        values: "-30412800+0x30"
      - series: swarmd_site_certificate_expiry_timestamp_seconds{job="swarmd",instance="host1",host="long-late.test"}
        values: "1123200+0x30"
    alert_rule_test:
      - alertname: SwarmdSiteCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: swarmd, host: short-late.test, severity: warning}
            exp_annotations:
              summary: "swarmd: the certificate of short-late.test expires soon or has expired"
              description: Run `swarmctl certificate ls` on a manager to see why it was not renewed.
          - exp_labels: {job: swarmd, host: long-late.test, severity: warning}
            exp_annotations:
              summary: "swarmd: the certificate of long-late.test expires soon or has expired"
              description: Run `swarmctl certificate ls` on a manager to see why it was not renewed.

  - name: one route has many errors, one a small share, and one hardly any requests
    interval: 1m
    input_series:
      - series: swarmd_http_responses_total{job="swarmd",instance="host1",route="shop.test",status="200"}
        values: 0+90x30
      - series: swarmd_http_responses_total{job="swarmd",instance="host1",route="shop.test",status="502"}
        values: 0+10x30
      - series: swarmd_http_responses_total{job="swarmd",instance="host1",route="busy.test",status="200"}
        values: 0+990x30
      - series: swarmd_http_responses_total{job="swarmd",instance="host1",route="busy.test",status="500"}
        values: 0+10x30
      - series: swarmd_http_responses_total{job="swarmd",instance="host1",route="idle.test",status="503"}
        values: 0+0.5x30
    alert_rule_test:
      - alertname: SwarmdRouteErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: swarmd, route: shop.test, severity: warning}
            exp_annotations:
              summary: "swarmd: over 5% of the responses of shop.test are server errors"
              description: Run `swarmctl doctor` on a manager, and check the service's logs.

  - name: one manager keeps lacking an image, and another lacks some briefly
    interval: 1m
    input_series:
      - series: swarmd_images_missing{job="swarmd",instance="host1"}
        values: 1+0x40
      - series: swarmd_images_missing{job="swarmd",instance="host2"}
        values: 0+0x30 3+0x9
    alert_rule_test:
      - alertname: SwarmdImagesMissing
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: swarmd, instance: host1, severity: warning}
            exp_annotations:
              summary: The manager on host1 lacks copies of images
              description: Run `swarmctl doctor` on a manager to see which images, and why.

  - name: two managers report a backup that keeps failing, and another backup fails briefly
    interval: 1m
    input_series:
      - series: swarmd_backup_failing{job="swarmd",instance="host1",volume="shop_data",node="host3"}
        values: 1+0x30
      - series: swarmd_backup_failing{job="swarmd",instance="host2",volume="shop_data",node="host3"}
        values: 1+0x30
      - series: swarmd_backup_failing{job="swarmd",instance="host1"}
        values: 0+0x15 1+0x14
    alert_rule_test:
      - alertname: SwarmdBackupFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: swarmd, volume: shop_data, severity: critical}
            exp_annotations:
              summary: "swarmd: shop_data has no current backup"
              description: Run `swarmctl doctor` on a manager to see why.
