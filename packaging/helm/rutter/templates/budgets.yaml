{{- range $component := include "rutter.components" . | splitList "," }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rutter.name" $ }}-{{ $component }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "rutter.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "rutter.selector" (dict "root" $ "component" $component) | nindent 6 }}
{{- end }}
