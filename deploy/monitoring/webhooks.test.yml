# Like rules.test.yml, for the webhooks that a gateway receives.
rule_files: [rules.yml]
tests:
  - name: deliveries that are not accepted, also the very first one
    interval: 1m
    input_series:
      - series: 'plexus_gateway_deliveries_total{sender="a",outcome="accepted"}'
        values: 0+5x50
      - series: 'plexus_gateway_deliveries_total{sender="a",outcome="ignored"}'
        values: 0+5x50
      - series: 'plexus_gateway_deliveries_total{sender="a",outcome="invalid"}'
        values: 0+5x50
      - series: 'plexus_gateway_deliveries_total{sender="a",outcome="refused"}'
        values: 0x20 1+1x4 5x25
      - series: 'plexus_gateway_deliveries_total{sender="b",outcome="failed"}'
        values: _x20 1x30
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing",sender!=""})
        eval_time: 19m
        exp_samples: []
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="PlexusWebhooksRefused",sender="a",outcome="refused"}', value: 1 }
          - { labels: '{alertname="PlexusWebhooksRefused",sender="b",outcome="failed"}', value: 1 }
      - expr: *firing
        eval_time: 45m
        exp_samples: []
