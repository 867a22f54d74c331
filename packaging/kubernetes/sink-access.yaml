# What the servers need for a sink, in its one namespace: kubectl apply -n NAMESPACE -f sink-access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: rutter-sink }
rules:
  - { apiGroups: [""], resources: [services], verbs: [list, watch, create, update, patch, delete] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch, create, update, patch, delete] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: rutter-sink }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: rutter-sink }
subjects:
  - { kind: ServiceAccount, name: rutter, namespace: rutter }
