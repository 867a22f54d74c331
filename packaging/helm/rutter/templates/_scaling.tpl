{{/* The number of servers that the claims of the data volumes imply: the highest ordinal plus one, or 0. */}}
{{- define "rutter.serversWithClaims" -}}
  {{- $prefix := printf "data-%s-server-" (include "rutter.name" .) -}}
  {{- $count := 0 -}}

  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
    {{- /* The StatefulSet labels its claims. A claim that a user has provisioned in advance may never have been used. */ -}}
    {{- $wasUsed := eq (dig "labels" "app.kubernetes.io/component" "" .metadata) "server" -}}
    {{- if and $wasUsed (hasPrefix $prefix .metadata.name) (not .metadata.deletionTimestamp) -}}
      {{- $count = trimPrefix $prefix .metadata.name | atoi | add1 | max $count -}}
    {{- end -}}
  {{- end -}}

  {{- $count -}}
{{- end -}}

{{/* Fails if server.replicas is not a majority of the present servers, which could then never elect a leader. */}}
{{- define "rutter.checkMajority" -}}
  {{- $name := printf "%s-server" (include "rutter.name" .) -}}
  {{- $desired := int .Values.server.replicas -}}

  {{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int -}}
  {{- $remedy := "To remove servers, see \"Scaling\" in docs/manual/kubernetes.md" -}}
  {{- if eq $present 0 -}}
    {{- $present = include "rutter.serversWithClaims" . | int -}}
    {{- $remedy = printf "If you have already removed servers from the cluster, delete their claims data-%s-N" $name -}}
  {{- end -}}

  {{- if le (mul $desired 2) $present -}}
    {{- fail (printf "server.replicas=%d would leave no majority of the %d servers, and so no leader. Nothing was changed. Set a higher server.replicas. %s" $desired $present $remedy) -}}
  {{- end -}}
{{- end -}}
