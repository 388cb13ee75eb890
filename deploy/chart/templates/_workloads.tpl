{{/*
All Deployments of the release, as a JSON object by component. Beside its values, each has:
  command   the arguments of node
  ready     the path of its readiness probe; none if it serves no HTTP
  serves    it has the port `http` for callers
  pod       the release's `pod`, with its own merged in
*/}}
{{- define "plexus.workloads" -}}
{{- $values := .Values }}
{{- $cli := $values.cli }}
{{- $all := dict }}

{{- range $entry, $agent := $values.agents }}
{{- $own := dict "entry" $entry "command" (list $agent.module) }}
{{- if $agent.graphs }}
{{- $_ := set $own "command" (list $cli "workflow" "serve" $agent.module "--http-port" "8080") }}
{{- end }}
{{- if $agent.service }}
{{- $_ := set $own "command" (list $cli "run" $entry "--mesh-file" $values.meshFile) }}
{{- end }}
{{- $_ := set $own "command" (concat $own.command ($agent.args | default list)) }}
{{- if dig "probes" true $agent }}{{ $_ := set $own "ready" "/readyz" }}{{ end }}
{{- $_ := set $all (include "plexus.agentComponent" $entry) (merge $own $agent) }}
{{- end }}

{{- $listen := list "--host" "::" "--port" "4280" "--url" }}
{{- with $values.gateway }}{{ if .enabled }}
{{- $command := concat (list $cli "gateway" $values.meshFile) $listen (list (include "plexus.gatewayUrl" $)) }}
{{- $_ := set $all "gateway" (merge (dict "command" $command "ready" "/readyz" "serves" true) .) }}
{{- end }}{{ end }}

{{- with $values.console }}{{ if .enabled }}
{{- $command := concat (list $cli "gateway" "/etc/plexus/console.mjs") $listen (list .url) }}
{{- $_ := set $all "console" (merge (dict "command" $command "ready" "/readyz" "serves" true) .) }}
{{- end }}{{ end }}

{{- /* These two host no agent, so /readyz stays 503. They listen once they have joined the mesh. */}}
{{- with $values.monitor }}{{ if .enabled }}
{{- $_ := set $all "monitor" (merge (dict "command" (list $cli "monitor") "ready" "/livez") .) }}
{{- end }}{{ end }}

{{- if include "plexus.autoscaled" . | fromJsonArray }}
{{- $pattern := printf "%s-agent-{name}" .Release.Name }}
{{- $command := list $cli "autoscale" "run" $values.meshFile "--driver" "kubernetes" "--workload" $pattern "--namespace" .Release.Namespace }}
{{- $_ := set $all "autoscaler" (merge (dict "command" $command "ready" "/livez") $values.autoscaler) }}
{{- end }}

{{- if and $values.credentials.enabled $values.provisioner.enabled }}
{{- $command := list $cli "auth" "provision" $values.meshFile "--stay" }}
{{- $_ := set $all "provisioner" (merge (dict "command" $command) $values.provisioner) }}
{{- end }}

{{- /* The pruner needs an admin's credentials, and shares those of the provisioner unless it has its own. */}}
{{- with $values.pruner }}{{ if .enabled }}
{{- $command := list $cli "prune" $values.meshFile "--mesh" $values.mesh "--yes" "--every" (.every | default "1h") }}
{{- $secret := dig "pod" "credentialsSecret" (printf "%s-provisioner-creds" $.Release.Name) $values.provisioner }}
{{- if or (not $values.credentials.enabled) $values.provisioner.enabled (dig "pod" "credentialsSecret" "" .) }}
{{- $_ := set $all "pruner" (merge (dict "command" $command) (deepCopy .) (dict "pod" (dict "credentialsSecret" $secret))) }}
{{- end }}
{{- end }}{{ end }}

{{- range $all }}
{{- $_ := set . "pod" (mergeOverwrite (deepCopy $values.pod) (.pod | default dict)) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The names of the Deployments that `plexus autoscale` sizes, as a JSON array. */}}
{{- define "plexus.autoscaled" -}}
{{- $names := list }}
{{- range $entry, $agent := .Values.agents }}{{ if $agent.autoscaled }}
{{- $names = append $names (printf "%s-%s" $.Release.Name (include "plexus.agentComponent" $entry)) }}
{{- end }}{{ end }}
{{- toJson $names }}
{{- end }}

{{/* The console's mesh file. */}}
{{- define "plexus.consoleFile" -}}
{{- $callers := dict "tokens" (dict "agents" list "console" .Values.console.right) }}
{{- $gateway := dict "console" true "callers" $callers "agents" list "http" false "mcp" false "a2a" false "webhooks" false -}}
export default {{ dict "agents" dict "gateway" $gateway | toJson }};
{{- end }}

{{- /*
The chart states no replicas for a workload with a scaler, unless that would reset the workload to
one pod. It then repeats the current number. Server-side apply (Helm 4) resets an omitted field that
Helm still owns, and a patch (Helm 3) resets one that the previous manifest had.
*/}}
{{- define "plexus.replicasToKeep" -}}
{{- $release := (first .).Release }}
{{- with lookup "apps/v1" "Deployment" $release.Namespace (printf "%s-%s" $release.Name (last .)) }}
{{- $wouldReset := dig "annotations" "plexus/states-replicas" "" .metadata }}
{{- range .metadata.managedFields }}
{{- $owned := dig "fieldsV1" "f:spec" dict . }}
{{- /* The chart's installer owns the selector, whatever its name. */}}
{{- if and (eq .operation "Apply") (hasKey $owned "f:selector") }}
{{- $wouldReset = hasKey $owned "f:replicas" }}
{{- end }}
{{- end }}
{{- if $wouldReset }}{{ int .spec.replicas }}{{ end }}
{{- end }}
{{- end }}
