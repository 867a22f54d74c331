# Lets every Pod change the catalog, read all keys and join as a server: docs/manual/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: StatefulSet, name: rutter-server }
    # Unlike the key `insecure`, a variable does not stop an older image.
    patch: |
      - { op: add, path: /spec/template/spec/containers/0/env/-, value: { name: RUTTER_INSECURE, value: "1" } }
