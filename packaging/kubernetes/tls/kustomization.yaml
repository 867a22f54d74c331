# Secures new servers with TLS, a gossip key and ACLs, from the Secret rutter-secrets: docs/manual/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: servers.yaml
    target: { kind: StatefulSet, name: rutter-server }
