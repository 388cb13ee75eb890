{{- /*
Renders nothing. Kubernetes refuses a change to a StatefulSet's volumes, but only after Helm has
raised max_file_store in the ConfigMap. So refuse that upgrade here, before Helm changes anything.
*/}}
{{- $nats := .Values.nats }}
{{- $pvc := dig "config" "jetstream" "fileStore" "pvc" dict $nats }}
{{- $set := $nats.statefulSet | default dict }}
{{- /* A merge or a patch can replace the size, which the values then do not show. */}}
{{- $isPatched := list $pvc.merge $pvc.patch $set.merge $set.patch | toJson | regexMatch "storage|volumeClaimTemplates" }}
{{- if and .Release.IsUpgrade $nats.enabled (dig "enabled" true $pvc) (not $isPatched) }}
{{- $namespace := $nats.namespaceOverride | default .Release.Namespace }}
{{- $name := $set.name | default (include "plexus.brokerName" .) }}
{{- $claim := $pvc.name | default (printf "%s-js" (include "plexus.brokerName" .)) }}
{{- $wanted := include "plexus.bytes" $pvc.size | int64 }}
{{- $steps := "Follow \"Enlarging the brokers' volumes\" in docs/operating/kubernetes.md of the package plexus." }}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- range .spec.volumeClaimTemplates }}{{ if eq .metadata.name $claim }}
{{- $size := .spec.resources.requests.storage }}
{{- if ne $wanted (include "plexus.bytes" $size | int64) }}
{{- fail (printf "The StatefulSet %s has volumes of %s, which an upgrade cannot change to %v. A volume can only grow. %s" $name $size $pvc.size $steps) }}
{{- end }}
{{- if ne (.spec.storageClassName | default "") ($pvc.storageClassName | default "") }}
{{- fail (printf "The StatefulSet %s has the storageClassName %q, which cannot change. Restore a backup into a new release." $name (.spec.storageClassName | default "")) }}
{{- end }}
{{- end }}{{ end }}

{{- else }}
{{- /* The StatefulSet has been deleted for an enlargement, and the new one will take over its claims. */}}
{{- range until (dig "config" "cluster" "replicas" 1 $nats | int) }}
{{- $own := printf "%s-%s-%d" $claim $name . }}
{{- with lookup "v1" "PersistentVolumeClaim" $namespace $own | dig "status" "capacity" "storage" "" }}
{{- if lt (include "plexus.bytes" . | int64) $wanted }}
{{- fail (printf "The volume %s has %s, so its broker cannot store %v. %s" $own . $pvc.size $steps) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
