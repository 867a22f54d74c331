{{- $agent := dict "root" . "component" "agent" -}}
# A Pod has only one readiness. DNS gets Pods of its own, which stay ready while the servers have no leader.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "rutter.name" . }}-agent
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.selector" $agent | nindent 4 }}
spec:
  replicas: {{ .Values.agent.replicas }}
  strategy:
    # An agent that has the catalog is stopped only when its successor has the catalog too.
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: {{- include "rutter.selector" $agent | nindent 6 }}
  template: {{- include "rutter.pod" $agent | nindent 4 }}
