{{/* Names and labels. A template about one kind of Pod takes a dict with "root" and "component": server or agent. */}}

{{/* At most 40 characters, which leaves room for the suffixes that the controllers append. */}}
{{- define "rutter.name" -}}
  {{- $name := .Release.Name -}}
  {{- if not (contains "rutter" $name) -}}
    {{- $name = printf "%s-rutter" $name -}}
  {{- end -}}
  {{- .Values.fullnameOverride | default $name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* The component that serves the API, and runs the source and the sink. */}}
{{- define "rutter.mainComponent" -}}
  {{- if .Values.externalServers.join -}} agent {{- else -}} server {{- end -}}
{{- end -}}

{{- define "rutter.components" -}}
  {{- if .Values.externalServers.join -}} agent {{- else -}} server,agent {{- end -}}
{{- end -}}

{{- define "rutter.labels" -}}
app.kubernetes.io/name: rutter
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "rutter.selector" -}}
{{ include "rutter.labels" .root }}
app.kubernetes.io/component: {{ .component }}
{{- end -}}

{{/* The DNS name with the addresses of all servers, ready or not. */}}
{{- define "rutter.headlessService" -}}
  {{- printf "%s-server.%s.svc.%s" (include "rutter.name" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{- define "rutter.secretName" -}}
  {{- .Values.secrets.existingSecret | default (printf "%s-secrets" (include "rutter.name" .)) -}}
{{- end -}}

{{- define "rutter.tlsSecretName" -}}
  {{- $generated := printf "%s-%s-tls" (include "rutter.name" .root) .component -}}
  {{- get .root.Values.tls (printf "%sSecret" .component) | default $generated -}}
{{- end -}}

{{- define "rutter.sinkNamespace" -}}
  {{- .Values.sink.namespace | default .Release.Namespace -}}
{{- end -}}

{{/* The names under which clients reach a component, as a JSON list. */}}
{{- define "rutter.dnsNames" -}}
  {{- $values := .root.Values -}}
  {{- $name := include "rutter.name" .root -}}
  {{- $names := list -}}

  {{- $services := list (printf "%s-dns" $name) -}}
  {{- if eq .component "server" -}}
    {{- $services = list (printf "%s-server" $name) (printf "*.%s-server" $name) -}}
  {{- end -}}
  {{- if eq .component (include "rutter.mainComponent" .root) -}}
    {{- $services = append $services $name -}}
    {{- $names = $values.tls.extraDNSNames -}}
  {{- end -}}

  {{- range $service := $services -}}
    {{- $qualified := printf "%s.%s" $service $.root.Release.Namespace -}}
    {{- if not (hasPrefix "*" $service) -}}
      {{- $names = concat $names (list $service $qualified) -}}
    {{- end -}}
    {{- $names = concat $names (list (printf "%s.svc" $qualified) (printf "%s.svc.%s" $qualified $values.clusterDomain)) -}}
  {{- end -}}

  {{- toJson $names -}}
{{- end -}}
