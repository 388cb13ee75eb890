# The image of your project. `plexus deploy render` fills in what the mesh file says.
image: ""
imagePullSecrets: []
# Where the project is in the image. Empty: the image's working directory.
workingDir: ""
# Paths in the image, from there.
cli: node_modules/.bin/plexus
meshFile: mesh.ts

mesh: plexus
# Your own brokers, such as tls://nats-1:4222,tls://nats-2:4222. Needs nats.enabled: false.
brokers: ""

# One Deployment for each entry of the mesh file:
#
#   triage:
#     module: agents/triage.ts
#     graphs: false      # true: `plexus workflow serve` hosts the module
#     service: true      # in place of a module: `plexus run` hosts the entry's command
#     args: []
#     imports: []        # modules that Node.js loads first
#     probes: true       # false for a process that hosts nothing, and so serves no HTTP
#     image: ""          # another image than the one above
#     pod: {}            # as `pod` below
#     replicas: 2        # ignored with one of the next three
#     autoscaled: true   # by `plexus autoscale`, with the policy of the mesh file in the image
#     hpa: { min: 1, max: 8, cpu: 70 }
#     keda: { min: 0, max: 8, backlog: 20, agents: [triage], subscriptions: [ledger] }
agents: {}

# For all pods but the brokers. The `pod` of a workload is merged into it; lists are replaced.
pod:
  env: {}
  # Names of Secrets whose keys become variables.
  envFromSecrets: []
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 512Mi }
  # A drain waits up to 5 min for model calls and other recorded effects, and a pod ends as soon as it has drained.
  # With a drainTimeout of your own, set this to a minute more than that.
  terminationGracePeriodSeconds: 360
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: { type: RuntimeDefault }
  # Also: credentialsSecret, serviceAccountName, labels, annotations, nodeSelector, tolerations,
  # affinity, priorityClassName, topologySpreadConstraints, volumes, volumeMounts.

# `plexus gateway` with the options of the mesh file.
gateway:
  enabled: false
  replicas: 2
  # The origin that callers use. Empty: http://<release>-gateway.<namespace>.svc:4280.
  url: ""
  # The mesh file gives it `tls`: mount the files with pod.volumes and pod.volumeMounts.
  tls: false

# A console for session tokens, at <release>-console:4280.
console:
  enabled: true
  # The origin in the browser. This one fits `kubectl port-forward`.
  url: http://127.0.0.1:4280
  # read or write: the most that a token may do.
  right: write

# `plexus monitor`
monitor:
  enabled: true

# `plexus autoscale`, if an agent is autoscaled. One leads; the other stands by.
autoscaler:
  replicas: 2

# `plexus auth provision --stay` with an admin's credentials, if credentials are enabled.
provisioner:
  enabled: true

# `plexus prune` deletes what is older than the retention of the mesh file. Rendering enables it if there is a retention.
# With credentials, it mounts the provisioner's Secret, or the admin's Secret that pod.credentialsSecret names.
pruner:
  enabled: false
  every: 1h

credentials:
  # Each workload mounts its own Secret: <name of its Deployment>-creds, or pod.credentialsSecret.
  # False makes an open mesh, unless you give the brokers and the pods logins of your own.
  enabled: true
  # The variables that name files of that Secret, each with its key.
  files:
    PLEXUS_CREDS: plexus.creds
  # A Secret whose ca.crt has signed the brokers' certificates.
  caSecret: ""

# Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# The rules of rules.yml as a PrometheusRule, if serviceMonitor is enabled. It gets the same labels.
alerts:
  enabled: true
  # Names of alerts to leave out, such as PlexusNoReplicas.
  without: []

keda:
  # The Prometheus that KEDA asks for backlogs, such as http://prometheus-operated.monitoring:9090.
  prometheus: ""

networkPolicy:
  enabled: true
  # Who may connect, as `from` of a NetworkPolicy. An empty list admits no pod.
  metricsFrom:
    - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } }
  gatewayFrom:
    - podSelector: {}
  consoleFrom: []
  # Beside the pods of this release.
  brokersFrom: []
  # True: pods reach only DNS, this release's brokers, and what the rules of `egress` allow.
  restrictEgress: false
  egress: []

# The brokers admit each other by the key `password` of the Secret <name of the brokers>-routes.
routes:
  # False: you make that Secret, with letters and digits. Tools that apply the output of `helm template` need that.
  createSecret: true

# Values of the official NATS chart.
nats:
  enabled: true
  config:
    cluster:
      enabled: true
      replicas: 3
      # The variables come from container.env, so that the password stays out of the ConfigMap.
      merge:
        ping_interval: 5s
        authorization: << $ROUTES_LOGIN >>
        routes: << $ROUTES_URLS >>
    jetstream:
      enabled: true
      # The size is also each broker's max_file_store, unless you set maxSize. The monitor measures its use.
      # In a secured mesh, `plexus auth push` limits the account to 80% of it, so that a full mesh can be pruned.
      # With the default retention and the memory below, it carries 3 events of 2 kB a second through
      # four listeners, or 1 if each has subjects of its own. See docs/operating/capacity.md.
      # To change it later, see "Enlarging the brokers' volumes" in docs/operating/kubernetes.md.
      fileStore: { pvc: { size: 20Gi } }
      # The registry and the leases are in memory.
      memoryStore: { enabled: true, maxSize: 1Gi }
      # A write is on disk before it is confirmed. 2m is faster, and a power failure then loses confirmed writes.
      merge: { sync_interval: always }
    # An agent that is cut off is noticed within 15 s. The NATS chart stops a broker in lame duck mode, and gives its clients
    # 10 s to move to another one: do not lower lame_duck_grace_period.
    merge: { ping_interval: 5s, ping_max: 2 }
  container:
    # Plexus needs this version or a newer one, and the NATS chart's default is older.
    image: { tag: 2.15.4-alpine }
    # The NATS chart sorts these by name, and a variable can use only those before it.
    env:
      ROUTES_KEY: { $tplYaml: '{{ include "plexus.routesKey" . }}' }
      ROUTES_LOGIN: { $tplYaml: '{{ include "plexus.routesLogin" . }}' }
      ROUTES_URLS: { $tplYaml: '{{ include "plexus.routesUrls" . }}' }
    merge:
      resources: { requests: { cpu: 250m, memory: 1536Mi } }
      securityContext: &restricted
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
  reloader: { merge: { securityContext: *restricted } }
  promExporter: { merge: { securityContext: *restricted } }
  podTemplate:
    # A change of the configuration restarts the brokers one by one: they cannot reload sync_interval.
    configChecksumAnnotation: true
    topologySpreadConstraints:
      kubernetes.io/hostname: { maxSkew: 1, whenUnsatisfiable: DoNotSchedule }
      topology.kubernetes.io/zone: { maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
    merge:
      spec:
        automountServiceAccountToken: false
        securityContext:
          runAsNonRoot: true
          runAsUser: 1000
          runAsGroup: 1000
          fsGroup: 1000
          seccompProfile: { type: RuntimeDefault }
  natsBox: { enabled: false }
