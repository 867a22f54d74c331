# Three servers that read the Services of their own cluster: docs/manual/kubernetes.md.
# New servers start only with one of the components: `tls` secures them, and `open` says that you trust every Pod.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: rutter
resources: [access.yaml, majority.yaml, servers.yaml, services.yaml]
labels:
  - pairs: { app.kubernetes.io/name: rutter }
    includeSelectors: true
configMapGenerator:
  - name: rutter
    files: [rutter.hcl]
