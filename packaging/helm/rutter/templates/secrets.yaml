{{- /*
The data of the Secret "name" as JSON; empty at the first installation.

New secrets would lock each restarted Pod out of the running cluster, so a Secret that has vanished is an error.
*/ -}}
{{- define "rutter.keptData" -}}
  {{- $namespace := .root.Release.Namespace -}}
  {{- $secret := lookup "v1" "Secret" $namespace .name -}}
  {{- $servers := lookup "apps/v1" "StatefulSet" $namespace (printf "%s-server" (include "rutter.name" .root)) -}}

  {{- if and $servers (not $secret) -}}
    {{- fail (printf "The servers exist, but their Secret %s does not. Nothing was changed. If it was deleted, create it again from `helm get manifest`" .name) -}}
  {{- end -}}

  {{- $secret.data | default dict | toJson -}}
{{- end -}}

{{- if not .Values.secrets.existingSecret }}
{{- if .Values.externalServers.join }}
  {{- fail "With externalServers.join, set secrets.existingSecret to a Secret with the gossip key and tokens of those servers" }}
{{- end }}

{{- $name := include "rutter.secretName" . }}
{{- $kept := include "rutter.keptData" (dict "root" . "name" $name) | fromJson }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and a later installation needs these secrets to use them.
    helm.sh/resource-policy: keep
data:
  {{- range $key := list "gossip-key" "backup-secret" }}
  {{ $key }}: {{ get $kept $key | default (randBytes 32 | b64enc) | quote }}
  {{- end }}
  {{- range $key := list "management-token" "agent-token" "dns-token" "metrics-token" "sink-token" }}
  {{ $key }}: {{ get $kept $key | default (uuidv4 | b64enc) | quote }}
  {{- end }}
{{- end }}
