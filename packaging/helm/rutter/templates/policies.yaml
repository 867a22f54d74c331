{{- /* `kubectl scale` and `helm rollback` render no template, so only the API server can refuse their harmful changes. */ -}}

{{- /* A policy with its binding. Takes a dict with "root", "name", "rule" and "validation". */ -}}
{{- define "rutter.policy" -}}
{{- $name := printf "%s.%s.%s" .name (include "rutter.name" .root) .root.Release.Namespace -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "rutter.labels" .root | nindent 4 }}
spec:
  matchConstraints:
    # This struct is atomic. Without its defaults, each server-side apply would count as a change.
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .root.Release.Namespace | quote }} }
    resourceRules:
      - apiVersions: [v1]
        operations: [UPDATE]
        scope: Namespaced
        {{- toYaml .rule | nindent 8 }}
  validations:
    - {{ include .validation .root | indent 6 | trim }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "rutter.labels" .root | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end -}}

{{- /* Scaling to 0 is a deliberate stop. A Scale object omits the field for that number. */ -}}
{{- define "rutter.keepsMajority" -}}
expression: >-
  object.spec.?replicas.orValue(0) == 0 || object.spec.replicas * 2 > oldObject.spec.?replicas.orValue(0)
message: >-
  this would leave no majority of rutter's servers, and so no leader. The servers were not changed.
  To remove servers, see "Scaling" in docs/manual/kubernetes.md
{{- end -}}

{{- /*
Revisions of earlier charts contain the Secrets. This chart's hooks never update a Secret, so an update by Helm comes from
such a revision. An older certificate of the present CA is allowed, because that revision may need its names.
*/ -}}
{{- define "rutter.keepsSecrets" -}}
expression: >-
  !request.options.?fieldManager.orValue('').startsWith('helm') || !has(oldObject.data) ||
  ('ca.crt' in oldObject.data ? ['ca.crt'] : oldObject.data.map(key, key))
  .all(key, !(key in object.data) || object.data[key] == oldObject.data[key])
message: >-
  this revision would bring back a secret that has been replaced. The Secret was not changed.
  Run `helm upgrade` with the values of that revision instead
{{- end -}}

{{- /* After --reuse-values from an earlier chart, the value is missing. */ -}}
{{- $isEnabled := .Values.admissionPolicies | default dict | dig "enabled" .Values.source.enabled }}

{{- if and $isEnabled (not .Values.externalServers.join) }}
{{- $name := include "rutter.name" . }}
{{- $resources := list "statefulsets" "statefulsets/scale" }}
{{- $rule := dict "apiGroups" (list "apps") "resources" $resources "resourceNames" (list (printf "%s-server" $name)) }}
{{ include "rutter.policy" (dict "root" . "name" "majority" "rule" $rule "validation" "rutter.keepsMajority") }}

{{- $generated := list }}
{{- if not .Values.secrets.existingSecret }}
  {{- $generated = append $generated (include "rutter.secretName" .) }}
{{- end }}
{{- if not .Values.tls.serverSecret }}
  {{- range $suffix := list "ca" "server-tls" "agent-tls" }}
    {{- $generated = append $generated (printf "%s-%s" $name $suffix) }}
  {{- end }}
{{- end }}

{{- if $generated }}
{{- $rule := dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" $generated }}
---
{{ include "rutter.policy" (dict "root" . "name" "secrets" "rule" $rule "validation" "rutter.keepsSecrets") }}
{{- end }}
{{- end }}
