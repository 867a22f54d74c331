# The servers find each other by this name, before they are ready.
apiVersion: v1
kind: Service
metadata: { name: rutter-server }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/component: server }
  ports:
    - { name: server, port: 8300 }
    - { name: gossip, port: 8301 }
---
apiVersion: v1
kind: Service
metadata: { name: rutter }
spec:
  selector: { app.kubernetes.io/component: server }
  ports:
    - { name: http, port: 8500 }
---
apiVersion: v1
kind: Service
metadata: { name: rutter-dns }
spec:
  selector: { app.kubernetes.io/component: server }
  ports:
    - { name: dns, port: 53, targetPort: 8600, protocol: UDP }
    - { name: dns-tcp, port: 53, targetPort: 8600 }
