{{- define "rutter.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: { storage: {{ .storage }} }
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{- if not .Values.externalServers.join }}
{{- include "rutter.checkMajority" . }}
{{- $name := include "rutter.name" . }}
{{- $server := dict "root" . "component" "server" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-server
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.selector" $server | nindent 4 }}
spec:
  serviceName: {{ $name }}-server
  replicas: {{ .Values.server.replicas }}
  # No server is ready before the others run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "rutter.selector" $server | nindent 6 }}
  template: {{- include "rutter.pod" $server | nindent 4 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "rutter.claim" .Values.server | nindent 8 }}
    {{- if and .Values.backups.enabled (not .Values.backups.existingClaim) }}
    - metadata: { name: backups }
      spec: {{- include "rutter.claim" .Values.backups | nindent 8 }}
    {{- end }}
---
# The servers find each other by this name, before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-server
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.selector" $server | nindent 4 }}
  annotations:
    # The source would register dead servers as passing, because all endpoints of this Service count as ready.
    consul.hashicorp.com/service-sync: "false"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "rutter.selector" $server | nindent 4 }}
  ports:
    - { name: server, port: 8300 }
    - { name: gossip, port: 8301 }
    - { name: https, port: 8501 }
{{- end }}
