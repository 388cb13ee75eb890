# Like rules.test.yml, in larger steps: it takes more than a day.
rule_files: [rules.yml]
evaluation_interval: 30m
tests:
  - name: what expires, and not what is renewed or lasts for ever
    interval: 5m
    input_series:
      - { series: 'plexus_certificate_expiry_seconds{job="j",kind="broker"}', values: 864000+0x310 }
      - { series: 'plexus_credentials_expiry_seconds{job="j"}', values: 43200+0x140 0+0x170 }
      - { series: 'plexus_credentials_expiry_seconds{job="renewed"}', values: 3600+300x310 }
      - { series: "plexus_monitor_up", values: 1+0x310 }
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples: []
      - expr: *firing
        eval_time: 9h
        exp_samples:
          - { labels: '{alertname="PlexusCertificateExpiresNow",job="j",kind="login"}', value: 1 }
      - expr: *firing
        eval_time: 25h
        exp_samples:
          - { labels: '{alertname="PlexusCertificateExpires",job="j",kind="broker"}', value: 1 }
