{{- /* The Secret with the certificate of a component, which "authority" signs. Running Pods reload its files. */ -}}
{{- define "rutter.certificate" -}}
{{- $values := .root.Values -}}
{{- $name := include "rutter.tlsSecretName" . -}}
{{- $days := int $values.tls.validityDays -}}

{{- /* Nodes accept only a certificate for server.DATACENTER.DOMAIN as that of a server. */ -}}
{{- $role := "client" -}}
{{- $addresses := list "127.0.0.1" -}}
{{- if eq .component "server" -}}
  {{- $role = "server" -}}
  {{- $addresses = concat $addresses $values.tls.extraIPAddresses -}}
{{- end -}}
{{- $subject := printf "%s.%s.%s" $role $values.datacenter $values.domain -}}

{{- /* A template cannot parse a certificate, so annotations record what it was made from and when it is due. */ -}}
{{- $existing := lookup "v1" "Secret" .root.Release.Namespace $name -}}
{{- $recorded := dig "metadata" "annotations" dict $existing -}}

{{- /* A rollback keeps the certificate, which must therefore also fit the last few datacenters and domains. */ -}}
{{- $maxSubjects := 4 -}}
{{- $subjects := prepend (get $recorded "rutter/subjects" | splitList ",") $subject | compact | uniq | chunk $maxSubjects | first -}}

{{- $names := concat $subjects (list "localhost") (include "rutter.dnsNames" . | fromJsonArray) -}}
{{- $inputs := list $names $addresses $days .authority.Cert | toJson | sha256sum -}}
{{- $renewAfter := get $recorded "rutter/renew-after" -}}
{{- $data := $existing.data -}}

{{- $format := "2006-01-02T15:04:05Z" -}}
{{- $isDue := lt $renewAfter (dateInZone $format now "UTC") -}}
{{- if or $isDue (ne $inputs (get $recorded "rutter/inputs")) -}}
  {{- $new := genSignedCert $subject $addresses $names $days .authority -}}
  {{- $data = dict "ca.crt" (b64enc .authority.Cert) "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) -}}
  {{- $halfOfValidity := printf "%dh" (mul $days 12) -}}
  {{- $renewAfter = dateInZone $format (dateModify $halfOfValidity now) "UTC" -}}
{{- end -}}

{{- $annotations := dict "rutter/inputs" $inputs "rutter/renew-after" $renewAfter "rutter/subjects" (join "," $subjects) -}}
{{- include "rutter.secret" (dict "root" .root "name" $name "type" "kubernetes.io/tls" "data" $data "annotations" $annotations) -}}
{{- end -}}

{{- if .Values.externalServers.join }}
  {{- $_ := required "With externalServers.join, set tls.agentSecret to a Secret with the ca.crt of those servers" .Values.tls.agentSecret }}
{{- else if ne (empty .Values.tls.serverSecret) (empty .Values.tls.agentSecret) }}
  {{- fail "Set both tls.serverSecret and tls.agentSecret, or neither: their certificates need the same CA" }}
{{- else if not .Values.tls.serverSecret }}

{{- $name := printf "%s-ca" (include "rutter.name" .) }}
{{- $data := include "rutter.keptData" (dict "root" . "name" $name) | fromJson }}
{{- if not $data }}
  {{- $new := genCA $name 7300 }}
  {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end }}
{{- $authority := buildCustomCert (get $data "tls.crt") (get $data "tls.key") }}
{{- /* No Pod mounts the key of the authority. */}}
{{ include "rutter.secret" (dict "root" . "name" $name "type" "kubernetes.io/tls" "data" $data) }}
---
{{ include "rutter.certificate" (dict "root" . "component" "server" "authority" $authority) }}
---
{{ include "rutter.certificate" (dict "root" . "component" "agent" "authority" $authority) }}
{{- end }}
