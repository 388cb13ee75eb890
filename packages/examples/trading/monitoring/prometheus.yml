global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yml]

scrape_configs:
  - job_name: plexus
    dns_sd_configs: [{ names: [agents, desk, monitor], type: A, port: 8080, refresh_interval: 5s }]
    relabel_configs:
      - { source_labels: [__meta_dns_name], target_label: job }
      - { target_label: mesh, replacement: trading }
