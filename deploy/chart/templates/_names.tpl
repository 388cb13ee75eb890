{{/* The component of an agent's entry, spelled as the autoscaler's driver spells it. */}}
{{- define "plexus.agentComponent" -}}
agent-{{ . | lower | replace "_" "-" }}
{{- end }}

{{/* Selects the release's pods, but not its brokers. */}}
{{- define "plexus.releaseSelector" -}}
app.kubernetes.io/name: plexus
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes (list $ component). */}}
{{- define "plexus.selector" -}}
{{ include "plexus.releaseSelector" (first .) }}
app.kubernetes.io/component: {{ last . | quote }}
{{- end }}

{{/* The name, namespace and labels of an object. Takes (list $ component). */}}
{{- define "plexus.metadata" -}}
{{- $root := first . -}}
name: {{ printf "%s-%s" $root.Release.Name (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "plexus.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service | quote }}
{{- end }}

{{/* The full name that the NATS chart gives itself. */}}
{{- define "plexus.brokerName" -}}
{{- $chart := .Values.nats.nameOverride | default "nats" }}
{{- $usual := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) }}
{{- .Values.nats.fullnameOverride | default $usual }}
{{- end }}

{{/* The labels of the NATS chart's pods. */}}
{{- define "plexus.brokerSelector" -}}
app.kubernetes.io/name: {{ .Values.nats.nameOverride | default "nats" | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: nats
{{- end }}

{{- define "plexus.brokerPort" -}}
{{ dig "config" "nats" "port" 4222 .Values.nats | int }}
{{- end }}

{{/* The max_file_store that the NATS chart gives each broker. Empty if the values do not show it. */}}
{{- define "plexus.storeLimit" -}}
{{- if .Values.nats.enabled }}
{{- $jetstream := dig "config" "jetstream" dict .Values.nats }}
{{- $volume := ternary (dig "fileStore" "pvc" "size" "" $jetstream) "" (dig "fileStore" "pvc" "enabled" true $jetstream) }}
{{- $size := coalesce (dig "merge" "max_file_store" "" $jetstream) (dig "fileStore" "maxSize" "" $jetstream) $volume }}
{{- ternary (int64 $size) $size (kindIs "float64" $size) | toString | trimAll "<> " | regexFind "(?i)^[1-9][0-9]*([kmgtp](b|ib?)?)?$" }}
{{- end }}
{{- end }}

{{- define "plexus.servers" -}}
{{- if .Values.nats.enabled }}
{{- $scheme := ternary "tls" "nats" (dig "config" "nats" "tls" "enabled" false .Values.nats) }}
{{- $service := dig "service" "name" "" .Values.nats | default (include "plexus.brokerName" .) }}
{{- printf "%s://%s.%s.svc:%s" $scheme $service .Release.Namespace (include "plexus.brokerPort" .) }}
{{- else }}
{{- .Values.brokers }}
{{- end }}
{{- end }}

{{/* The origin that callers use. The gateway refuses other names, also the other names of its Service. */}}
{{- define "plexus.gatewayUrl" -}}
{{- $scheme := ternary "https" "http" .Values.gateway.tls }}
{{- .Values.gateway.url | default (printf "%s://%s-gateway.%s.svc:4280" $scheme .Release.Name .Release.Namespace) }}
{{- end }}

{{/* An argument or a variable's value that arrives as it is. Kubernetes would expand $(NAME), and Helm would drop "<no value>". */}}
{{- define "plexus.text" -}}
{{ . | replace "$" "$$" | quote | replace "<no value>" "\\x3cno value>" }}
{{- end }}

{{/* The bytes of a quantity of Kubernetes, whose API server spells 1.5Gi as 1536Mi. */}}
{{- define "plexus.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 }}
{{- $unit := toString . | regexFind "[a-zA-Z]*$" }}
{{- toString . | trimSuffix $unit | mulf (get $units $unit) | ceil | int64 }}
{{- end }}
