{{/*
The configuration of a component, as YAML.

It reaches rutter in the variable CONSUL_LOCAL_CONFIG, where the kubelet replaces each $(NAME) with a key of the Secret.
So no secret is in a ConfigMap or on a command line, and a Secret of the user needs only plain keys.
*/}}
{{- define "rutter.config" -}}
{{- $values := .root.Values -}}
datacenter: {{ $values.datacenter | quote }}
domain: {{ $values.domain | quote }}
log_level: {{ $values.logLevel }}
data_dir: /var/lib/rutter
encrypt: $(GOSSIP_KEY)
ports: { http: -1, https: 8501, dns: 8600 }
retry_interval: 2s
{{- if $values.externalServers.join }}
retry_join: {{ toJson $values.externalServers.join }}
{{- else }}
retry_join: [{{ include "rutter.headlessService" .root }}]
{{- end }}

tls:
  internal_rpc: { verify_incoming: true, verify_outgoing: true, verify_server_hostname: true }
  defaults:
    ca_file: /etc/rutter/tls/ca.crt
{{- if and $values.externalServers.join $values.externalServers.autoEncrypt }}
auto_encrypt:
  tls: true
  dns_san: {{ include "rutter.dnsNames" . }}
  ip_san: {{ toJson $values.tls.extraIPAddresses }}
{{- else }}
    cert_file: /etc/rutter/tls/tls.crt
    key_file: /etc/rutter/tls/tls.key
{{- end }}

{{ include (printf "rutter.config.%s" .component) .root }}

{{- if eq .component (include "rutter.mainComponent" .root) }}
ui_config: { enabled: {{ $values.api.ui }} }
{{ include "rutter.config.sync" .root }}
{{- end }}
{{- end -}}

{{- define "rutter.config.server" -}}
server: true
# A change of this value restarts a server. While five servers shrink to three, that would cost the majority.
bootstrap_expect: {{ min .Values.server.replicas 3 }}
# Agents on machines can then join with ca.crt and the gossip key.
auto_encrypt: { allow_tls: true }

acl:
  enabled: true
  default_policy: deny
  tokens:
    initial_management: $(MANAGEMENT_TOKEN)
    dns: $(DNS_TOKEN)
  initial_token:
    agent:
      secret: $(AGENT_TOKEN)
      rules: node_prefix "{{ include "rutter.name" . }}-agent-" { policy = "write" }
    dns:
      secret: $(DNS_TOKEN)
      rules: service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
    metrics:
      secret: $(METRICS_TOKEN)
      rules: agent_prefix "{{ include "rutter.name" . }}-" { policy = "read" }
    {{- if .Values.sink.enabled }}
    sink:
      secret: $(SINK_TOKEN)
      rules: service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
    {{- end }}

{{- if .Values.backups.enabled }}
snapshot:
  path: /backups
  interval: {{ .Values.backups.interval }}
  keep: {{ int .Values.backups.keep }}
  secret_file: /etc/rutter/backup/secret
{{- end }}
{{- end -}}

{{- define "rutter.config.agent" -}}
# While the servers are away, DNS must also answer for names that nobody has queried before.
replica: full
# A Pod that has died never returns under its name.
advertise_reconnect_timeout: 15m

acl:
  enabled: true
  default_policy: deny
  tokens:
    agent: $(AGENT_TOKEN)
    dns: $(DNS_TOKEN)
{{- end -}}

{{- define "rutter.config.sync" -}}
{{- with .Values.source }}
{{- if .enabled }}
  {{- $block := deepCopy .config }}
  {{- if .serviceNames }}
    {{- $_ := set $block "service_names" .serviceNames }}
  {{- end }}
  {{- if $.Values.externalServers.join }}
    {{- $_ := set $block "token" "$(SOURCE_TOKEN)" }}
  {{- end }}
source:
  kubernetes:
    {{ .name | quote }}: {{ toJson $block }}
{{- end }}
{{- end }}

{{- with .Values.sink }}
{{- if .enabled }}
  {{- $own := dict "namespace" (include "rutter.sinkNamespace" $) "token" "$(SINK_TOKEN)" }}
sink:
  kubernetes:
    {{ .name | quote }}: {{ merge $own .config | toJson }}
{{- end }}
{{- end }}
{{- end -}}
