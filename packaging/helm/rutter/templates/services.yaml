apiVersion: v1
kind: Service
metadata:
  name: {{ include "rutter.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.api.annotations }}
spec:
  type: {{ .Values.api.type }}
  selector: {{- include "rutter.selector" (dict "root" . "component" (include "rutter.mainComponent" .)) | nindent 4 }}
  ports:
    - { name: https, port: 8501 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rutter.name" . }}-dns
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.dns.annotations }}
spec:
  {{- with .Values.dns.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  selector: {{- include "rutter.selector" (dict "root" . "component" "agent") | nindent 4 }}
  ports:
    - { name: dns, port: 53, targetPort: 8600, protocol: UDP }
    - { name: dns-tcp, port: 53, targetPort: 8600, protocol: TCP }
