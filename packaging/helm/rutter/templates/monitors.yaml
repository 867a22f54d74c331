{{- if .Values.metrics.podMonitor.enabled }}
{{- $name := include "rutter.name" . }}
{{- range $component := include "rutter.components" . | splitList "," }}
{{- $pods := dict "root" $ "component" $component }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-{{ $component }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- merge (include "rutter.labels" $ | fromYaml) $.Values.metrics.podMonitor.labels | toYaml | nindent 4 }}
spec:
  # The alert rules take one job for one cluster, so servers and agents share it.
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels: {{- include "rutter.selector" $pods | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      path: /metrics
      interval: {{ $.Values.metrics.podMonitor.interval }}
      authorization:
        credentials: { name: {{ include "rutter.secretName" $ }}, key: metrics-token }
      tlsConfig:
        # Prometheus connects to the address of a Pod, which is in no certificate. Every certificate has this name.
        serverName: localhost
        ca:
          secret: { name: {{ include "rutter.tlsSecretName" $pods }}, key: ca.crt }
{{- end }}
{{- end }}
