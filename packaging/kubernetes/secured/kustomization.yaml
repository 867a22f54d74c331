# Replace the component `open` by this one after `rutter operator secure` has run: docs/manual/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: servers.yaml
    target: { kind: StatefulSet, name: rutter-server }
