# This project's values for the Helm chart. `sh production/kubernetes.sh <release> <image>` adds the
# image, and the agents, replicas and roles of mesh.ts. The steps are in
# node_modules/plexus/docs/operating/kubernetes.md, and node_modules/plexus/deploy/chart/values.yaml
# explains all values.

agents:
  desk: # each pod is a host with its Python service, so the two scale together
    replicas: 2
    pod:
      envFromSecrets: [model-keys] # PLEXUS_LLM_MODEL and the key of its provider

# With the Prometheus operator, `true` scrapes the pods and installs the alerts.
serviceMonitor: { enabled: false }

nats:
  config:
    jetstream:
      # The volume of each of the three brokers. To change it later, see "Enlarging the brokers' volumes".
      fileStore: { pvc: { size: 20Gi } }
