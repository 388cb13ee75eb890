{{- /* Renders nothing. It refuses values that contradict each other, or that Kubernetes would refuse halfway through an installation. */}}
{{- $values := .Values }}
{{- $release := .Release.Name }}

{{- if not $values.image }}
{{- fail "image is empty. Name the image of your project, or write this chart with `plexus deploy render`." }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,46}$" $release) }}
{{- fail (printf "The release %s cannot name Services and brokers. Use up to 47 of a-z, 0-9 and -, and begin with a letter." $release) }}
{{- end }}

{{- if eq $values.nats.enabled (not (empty $values.brokers)) }}
{{- fail "Choose one: nats.enabled for brokers in this release, or their addresses in brokers." }}
{{- end }}
{{- if contains "@" $values.brokers }}
{{- fail "brokers holds a login, which would stand in each Deployment. Put it into a Secret of pod.envFromSecrets." }}
{{- end }}
{{- if $values.nats.enabled }}
{{- if not (and (dig "config" "jetstream" "enabled" false $values.nats) (dig "config" "jetstream" "memoryStore" "enabled" false $values.nats)) }}
{{- fail "Plexus needs nats.config.jetstream.enabled and nats.config.jetstream.memoryStore.enabled." }}
{{- end }}
{{- $routes := dig "config" "cluster" "tls" dict $values.nats }}
{{- $ca := $values.nats.tlsCA | default dict }}
{{- if and $routes.enabled (not (or (and $ca.enabled (or $ca.secretName $ca.configMapName)) $routes.merge $routes.patch)) }}
{{- fail "nats.config.cluster.tls is enabled, but the brokers would not trust each other's certificates. Set nats.tlsCA.enabled and nats.tlsCA.secretName." }}
{{- end }}
{{- $cluster := dig "config" "cluster" "merge" dict $values.nats }}
{{- if ne (toString $cluster.authorization | contains "$ROUTES_LOGIN") (toString $cluster.routes | contains "$ROUTES_URLS") }}
{{- fail "nats.config.cluster.merge replaces only one of authorization and routes, so the brokers would refuse each other. Give both, with the same login." }}
{{- end }}
{{- $settings := dig "config" "merge" dict $values.nats | keys | join " " }}
{{- $isOpen := or (contains "no_auth_user" $settings) (not (regexMatch "operator|authorization|accounts|include" $settings)) }}
{{- $stayOpen := "To keep an open release as it is, render with --open, or set credentials.enabled: false." }}
{{- if and $values.credentials.enabled $isOpen }}
{{- fail (print "credentials.enabled, but the brokers would admit every client. Run `plexus deploy render`, or give nats.config.merge an authorization. " $stayOpen) }}
{{- end }}

{{- /* Streams belong to an account, so the brokers would show none of them under another one. */}}
{{- if .Release.IsUpgrade }}
{{- $name := dig "configMap" "name" "" $values.nats | default (printf "%s-config" (include "plexus.brokerName" .)) }}
{{- with lookup "v1" "ConfigMap" ($values.nats.namespaceOverride | default .Release.Namespace) $name | dig "data" "nats.conf" "" }}
{{- if and (contains "operator" $settings) (not (regexMatch "\"operator\"|include " .)) }}
{{- fail (printf "The release %s is open, and its data would be out of reach in a secured account. Nothing was changed. To keep it as it is, render with --open. To secure it, see \"Securing an open release\" in docs/operating/kubernetes.md of the package plexus." $release) }}
{{- end }}
{{- if and $isOpen (contains "\"operator\"" .) }}
{{- fail (printf "The release %s is secured, and open brokers would show none of its data. Nothing was changed. Render without --open." $release) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- $entries := dict }}
{{- range $entry, $agent := $values.agents }}
{{- $name := printf "%s-%s" $release (include "plexus.agentComponent" $entry) }}
{{- if hasKey $entries $name }}
{{- fail (printf "The agents %s and %s would both be the Deployment %s. Rename one." (get $entries $name) $entry $name) }}
{{- end }}
{{- $_ := set $entries $name $entry }}
{{- if or (gt (len $name) 63) (hasSuffix "-" $name) }}
{{- fail (printf "The agent %s would be the Deployment %s. A name has at most 63 characters, and ends with a letter or digit." $entry $name) }}
{{- end }}
{{- end }}

{{- range $component, $workload := include "plexus.workloads" . | fromJson }}
{{- $name := $workload.entry | default $component }}
{{- $scalers := list }}
{{- range list "autoscaled" "hpa" "keda" }}{{ if get $workload . }}{{ $scalers = append $scalers . }}{{ end }}{{ end }}
{{- if gt (len $scalers) 1 }}
{{- fail (printf "%s has %s, which would undo each other's numbers. Keep one." $name (join " and " $scalers)) }}
{{- end }}
{{- with $workload.hpa | default $workload.keda }}{{ if gt (int .min) (int .max) }}
{{- fail (printf "%s has a min above its max." $name) }}
{{- end }}{{ end }}
{{- if and $workload.hpa (not (dig "resources" "requests" "cpu" "" $workload.pod)) }}
{{- fail (printf "The hpa of %s needs pod.resources.requests.cpu." $name) }}
{{- end }}
{{- if and $workload.keda (not (and $values.keda.prometheus $values.monitor.enabled $values.serviceMonitor.enabled)) }}
{{- fail (printf "KEDA reads the backlog of %s from Prometheus. Set keda.prometheus, monitor.enabled and serviceMonitor.enabled." $name) }}
{{- end }}
{{- end }}
