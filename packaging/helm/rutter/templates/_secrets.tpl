{{/*
A generated Secret. Takes a dict with "root", "name", "type", "data" and, optionally, "annotations".

It is a hook, because `helm rollback` restores every ordinary object, and would bring back revoked tokens, replaced keys
and expired certificates. Helm deletes a hook's object before creating it, so an unchanged Secret is not rendered at all.
*/}}
{{- define "rutter.secret" -}}
{{- $existing := lookup "v1" "Secret" .root.Release.Namespace .name -}}

{{- /* Earlier charts had these Secrets as ordinary objects, which an upgrade deletes unless they have this annotation. */ -}}
{{- $isKept := eq (dig "metadata" "annotations" "helm.sh/resource-policy" "" $existing) "keep" -}}

{{- if not (and $isKept (deepEqual $existing.data .data)) -}}
  {{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/resource-policy" "keep" -}}
  {{- $annotations := merge $hook (.annotations | default dict) (dig "metadata" "annotations" dict $existing) -}}
  {{- $labels := merge (include "rutter.labels" .root | fromYaml) (dig "metadata" "labels" dict $existing) -}}

  {{- /* With these marks of ownership, `helm upgrade` can return to an earlier chart. */ -}}
  {{- $_ := set $labels "app.kubernetes.io/managed-by" .root.Release.Service -}}
  {{- $_ := set $annotations "meta.helm.sh/release-name" .root.Release.Name -}}
  {{- $_ := set $annotations "meta.helm.sh/release-namespace" .root.Release.Namespace -}}
apiVersion: v1
kind: Secret
type: {{ .type }}
metadata:
  name: {{ .name }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations: {{- toYaml $annotations | nindent 4 }}
data:
  {{- range $key, $value := .data }}
  {{ $key }}: {{ quote $value }}
  {{- end }}
{{- end -}}
{{- end -}}

{{/*
The data of the Secret "name" as JSON; empty at the first installation.

New secrets would lock each restarted Pod out of the running cluster, so a Secret that has vanished is an error.
*/}}
{{- define "rutter.keptData" -}}
  {{- $namespace := .root.Release.Namespace -}}
  {{- $secret := lookup "v1" "Secret" $namespace .name -}}
  {{- $servers := lookup "apps/v1" "StatefulSet" $namespace (printf "%s-server" (include "rutter.name" .root)) -}}

  {{- if and $servers (not $secret) -}}
    {{- fail (printf "The servers exist, but their Secret %s does not. Nothing was changed. Restore it from your copy. `helm get all RELEASE --revision 1` shows the Secret as it was installed" .name) -}}
  {{- end -}}

  {{- $secret.data | default dict | toJson -}}
{{- end -}}
