{{/*
The brokers' variables for their routes. The NATS chart evaluates these, so the values are its own.
A login in its config.cluster.routeURLs takes the place of the Secret's.
*/}}
{{- define "plexus.routesKey" -}}
valueFrom: { secretKeyRef: { name: {{ printf "%s-routes" (include "nats.fullname" .) | quote }}, key: password } }
{{- end }}

{{/* The block `cluster` as the NATS chart would write it. */}}
{{- define "plexus.usualCluster" -}}
{{ tpl (.Files.Get "files/config/cluster.yaml") . }}
{{- end }}

{{- define "plexus.routesLogin" -}}
{{- $own := (include "plexus.usualCluster" . | fromYaml).authorization }}
{{- $own | default (dict "user" "route" "password" "$(ROUTES_KEY)") | toRawJson | quote }}
{{- end }}

{{- define "plexus.routesUrls" -}}
{{- $cluster := include "plexus.usualCluster" . | fromYaml }}
{{- $login := ternary "" "route:$(ROUTES_KEY)@" (hasKey $cluster "authorization") }}
{{- toRawJson $cluster.routes | replace "://" (print "://" $login) | quote }}
{{- end }}
