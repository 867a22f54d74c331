# Refuses to scale the servers down to half their number or fewer in one step. Scaling to 0 is a deliberate stop.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: rutter-majority }
spec:
  matchConstraints:
    # The kustomization gives its namespace this label, whatever an overlay names it.
    namespaceSelector:
      matchLabels: { app.kubernetes.io/name: rutter }
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [rutter-server]
  validations:
    - expression: >-
        object.spec.?replicas.orValue(0) == 0 || object.spec.replicas * 2 > oldObject.spec.?replicas.orValue(0)
      message: >-
        this would leave no majority of rutter's servers, and so no leader. The servers were not changed.
        To remove servers, see "Scaling" in docs/manual/kubernetes.md
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: rutter-majority }
spec:
  policyName: rutter-majority
  validationActions: [Deny]
