{{- $name := include "rutter.name" . -}}
{{- /* The roles are outside the release's namespace, where a release with the same name could collide with them. */ -}}
{{- $role := printf "%s:%s" .Release.Namespace $name -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "rutter.labels" . | nindent 4 }}

{{- if .Values.source.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}-source
  labels: {{- include "rutter.labels" . | nindent 4 }}
rules:
  # Nodes are read only for Services of the type NodePort.
  - { apiGroups: [""], resources: [services, nodes], verbs: [list, watch] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}-source
  labels: {{- include "rutter.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{{ $role }}-source" }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
{{- end }}

{{- if .Values.sink.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}-sink
  namespace: {{ include "rutter.sinkNamespace" . | quote }}
  labels: {{- include "rutter.labels" . | nindent 4 }}
rules:
  - { apiGroups: [""], resources: [services], verbs: [list, watch, create, update, patch, delete] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch, create, update, patch, delete] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}-sink
  namespace: {{ include "rutter.sinkNamespace" . | quote }}
  labels: {{- include "rutter.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: "{{ $role }}-sink" }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
