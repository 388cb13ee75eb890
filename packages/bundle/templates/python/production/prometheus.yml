global: { scrape_interval: 5s, evaluation_interval: 15s }

rule_files: [plexus-rules.yml]
# An alert reaches a person only through an Alertmanager:
# alerting: { alertmanagers: [{ static_configs: [{ targets: ["alertmanager:9093"] }] }] }

scrape_configs:
  - job_name: plexus
    dns_sd_configs:
      # The name of a service resolves to all its containers. Add your services here.
      - { names: [desk, monitor], type: A, port: 8080, refresh_interval: 5s }
    relabel_configs:
      - { source_labels: [__meta_dns_name], target_label: job }
      - { target_label: mesh, replacement: plexus }
