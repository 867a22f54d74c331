{{- if not .Values.secrets.existingSecret }}
{{- if .Values.externalServers.join }}
  {{- fail "With externalServers.join, set secrets.existingSecret to a Secret with the gossip key and tokens of those servers" }}
{{- end }}

{{- $name := include "rutter.secretName" . }}
{{- $data := include "rutter.keptData" (dict "root" . "name" $name) | fromJson }}

{{- /* The servers prefer the gossip key on their volumes, so agents with a new key could never join them. */}}
{{- if and (not $data) (include "rutter.serversWithClaims" . | int) }}
  {{- fail (printf "The volumes of earlier servers exist, but their Secret %s does not. Nothing was changed. Restore it from your copy, or delete the claims data-%s-server-* to start without their data" $name (include "rutter.name" .)) }}
{{- end }}

{{- range $key := list "gossip-key" "backup-secret" }}
  {{- $_ := set $data $key (get $data $key | default (randBytes 32 | b64enc)) }}
{{- end }}
{{- range $key := list "management-token" "agent-token" "dns-token" "metrics-token" "sink-token" }}
  {{- $_ := set $data $key (get $data $key | default (uuidv4 | b64enc)) }}
{{- end }}
{{ include "rutter.secret" (dict "root" . "name" $name "type" "Opaque" "data" $data) }}
{{- end }}
